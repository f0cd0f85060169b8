// One `ChatStore` whose client passes on the credential of each caller.

import assert from "node:assert/strict"
import { AsyncLocalStorage } from "node:async_hooks"
import { randomUUID } from "node:crypto"
import { test } from "node:test"
import { drainAnswers, Headwater } from "headwater-client"
import { answerState, ChatStore } from "headwater-client/ai"
import { PARTS, POST, QUESTION } from "./chat-chunks.mjs"
import { setUp, until } from "./support.mjs"

process.env.HEADWATER_ROOT_KEY = randomUUID()
const { server } = await setUp("--auth")
const { keys } = new Headwater(server.url, process.env.HEADWATER_ROOT_KEY)
const caller = new AsyncLocalStorage()

function fetchAsCaller(url, init) {
  const headers = new Headers(init.headers)
  headers.set("authorization", `Bearer ${caller.getStore()}`)
  return fetch(url, { ...init, headers })
}

const CLIENTS = {
  "a token function": new Headwater(server.url, () => caller.getStore()),
  "an own fetch": new Headwater(server.url, null, { fetch: fetchAsCaller }),
}

async function newUser() {
  const id = randomUUID()
  const scopes = ["chat", "answer"].map((kind) => `demo/${kind}-${id}*:read,create,append,delete`)
  const { token } = await keys.create({ scopes })
  return { id, run: (call) => caller.run(token, call) }
}

async function* unfinished(signal) {
  yield* PARTS.text("0", 3)
  await until(() => signal.aborted)
}

for (const [name, client] of Object.entries(CLIENTS)) {
  test(`with ${name}, each caller reaches only its own chat`, async () => {
    const chats = new ChatStore(client.bucket("demo"), { authorize: () => true })
    const users = [await newUser(), await newUser()]
    const [ada, ben] = users
    const forAll = (call) => Promise.all(users.map(({ id, run }) => run(() => call(id))))
    await forAll((id) => chats.respond(id, [QUESTION], unfinished, POST))
    await forAll((id) => until(async () => (await chats.load(id)).length === 2))

    const locate = () => chats.handle(new Request(`http://127.0.0.1/?id=${ada.id}`))
    for (const read of [() => chats.load(ada.id), () => chats.history(ada.id), locate]) {
      await Promise.all([ada.run(read), assert.rejects(ben.run(read), { status: 403 })])
    }
    for (const method of ["respond", "stop", "delete"]) {
      await assert.rejects(
        ben.run(() => chats[method](ada.id, [QUESTION], unfinished, POST)),
        { status: 403 },
      )
    }
    // The drain has no caller, so each answer has to end with the credential that began it.
    await drainAnswers(client.bucket("demo"), { timeoutMs: 0 })
    await forAll((id) =>
      until(async () => answerState((await chats.load(id))[1]) === "interrupted"),
    )
  })
}
