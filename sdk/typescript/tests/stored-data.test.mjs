// The package continues with what the packages of each release have stored.
// tests/released/README.md lists the streams of these fixtures.

import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { test } from "node:test"
import { Headwater, RunStore } from "headwater-client"
import { ChatStore } from "headwater-client/ai"
import { stateProtocolRows } from "headwater-client/durable-streams"
import { start } from "../../../tests/support/server.mjs"
import { joinLoaded, LORO, YJS } from "./documents.mjs"
import { all, BINARY, messagesOf } from "./support.mjs"

const FIXTURES = join(import.meta.dirname, "../../../tests/released/data")
const DUE = {
  name: "due ü",
  version: 1,
  initial: 0,
  fold: (due, amount) => due + amount,
  migrate: {
    0: (old) => (old instanceof Uint8Array ? Number(`${Buffer.from(old)}`.split("=")[1]) : old),
  },
}
const CHATS = { plain: ["one?", "one", "two?", "two"], edited: ["first?", "one"] }

const textsOf = (messages) => messages.map(({ parts }) => parts.at(-1).text)

async function continueDocument(t, kind, stream) {
  const [editor, other] = [await joinLoaded(t, kind, stream), await joinLoaded(t, kind, stream)]
  assert.equal(editor.text(), "ab")
  editor.type("c")
  await other.sees("abc")
  assert.deepEqual([editor.errors, other.errors], [[], []])
}

/** By the first word of a stream's id. They get the rest of the id as `name`. */
const CHECKS = {
  async state({ stream }) {
    const handle = stream.state(DUE)
    assert.equal((await handle.load()).state, 40)
    const repeated = await handle.update(() => [-100], { key: "coupon ü" })
    assert.deepEqual([repeated.duplicate, repeated.events], [true, [-2]])
    assert.equal((await handle.update(() => [7])).state, 47)
    const fenced = stream.writer({ producerId: "job ü", epoch: 0 })
    fenced.append(0)
    await assert.rejects(fenced.flush(), { code: "PRODUCER_FENCED" })
  },

  async rows({ stream, release }) {
    const { state } = await stream.state(stateProtocolRows).load()
    const [row, ...others] = state.values()
    assert.deepEqual([row.value, others], [{ text: "tea", done: true }, []])
    // The first version of this snapshot lacks the member.
    assert.deepEqual(row.lastValue, release === "0.9.0" ? undefined : { done: true })
  },

  async tokens({ stream }) {
    const events = await messagesOf(stream.follow())
    assert.equal(events.map(({ text }) => text ?? "").join(""), "It is paid.")
    assert.deepEqual(events.at(-1), { type: "end", reason: "complete" })
  },

  yjs: ({ t, bucket }) => continueDocument(t, YJS, bucket.stream("yjs", BINARY)),
  loro: ({ t, bucket }) => continueDocument(t, LORO, bucket.stream("loro", BINARY)),

  async chat({ bucket, name }) {
    const writes = []
    const chats = new ChatStore(bucket, { waitUntil: (writing) => writes.push(writing) })
    const stored = await chats.load(name)
    assert.deepEqual(textsOf(stored), CHATS[name])
    assert.deepEqual((await chats.history(name)).at(-1), stored)
    const question = { id: "next?", role: "user", parts: [{ type: "text", text: "next?" }] }
    const response = await chats.respond(name, [...stored, question], () => [
      { type: "text-start", id: "0" },
      { type: "text-delta", id: "0", delta: "next" },
      { type: "text-end", id: "0" },
    ])
    assert.equal(response.status, 200)
    await Promise.all(writes)
    assert.deepEqual(textsOf(await chats.load(name)), [...CHATS[name], "next?", "next"])
  },

  async thread({ bucket, name }) {
    const runs = new RunStore(bucket)
    const items = await all((await runs.newest(name)).follow())
    const shown = items.map(({ event, reason }) => event ?? reason)
    assert.deepEqual(shown, [{ step: 1 }, { step: 2 }, "complete"])
    assert.equal(await (await runs.start(name, [{ step: 3 }])).wait(), "complete")
  },
}
/** The checks of their chats and threads read these. */
const PARTS = ["answer", "run"]

for (const release of readdirSync(FIXTURES)) {
  const archive = join(FIXTURES, release, "packages.tar.gz")
  test(`what the packages of ${release} have stored`, async (t) => {
    const home = mkdtempSync(join(tmpdir(), "headwater-test-"))
    execFileSync("tar", ["-xzf", archive, "-C", home])
    const server = await start(process.env.HEADWATER_BINARY, ["serve"], home)
    t.after(() => server.kill().then(() => rmSync(home, { recursive: true })))
    const { answers } = JSON.parse(readFileSync(join(home, "index.json"), "utf8"))
    for (const { body } of Object.values(answers)) {
      const listing = JSON.parse(body)
      const bucket = new Headwater(server.url).bucket(listing.bucket_id)
      for (const { stream_id: id } of listing.streams) {
        const [kind, name] = id.split("-")
        if (PARTS.includes(kind)) continue
        const check = (t) => CHECKS[kind]({ t, release, bucket, name, stream: bucket.stream(id) })
        await t.test(`${listing.bucket_id}/${id}`, check)
      }
    }
  })
}
