// Chats that are long or too large, and the recipes of docs/reference/chats.md for them.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { readFileSync } from "node:fs"
import { describe, test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { drainAnswers, Headwater } from "headwater-client"
import { ChatStore, HeadwaterChatTransport } from "headwater-client/ai"
import { line, message, openEcho } from "./chat-echo.mjs"
import { mountChat, USE_CHAT } from "./chat-react.mjs"
import { all, range, setUp, until } from "./support.mjs"

const { server, client } = await setUp("--max-append-size", "64KiB")
const HALF = "x".repeat(40_000)

const reference = readFileSync(new URL("../../../docs/reference/chats.md", import.meta.url), "utf8")
const recipes = [...reference.matchAll(/^```js\n(.*?)^```$/gms)].map(([, code]) => code).join("")
const { transportOptions, newMessages, conversationUpTo, askWithFile } = await import(
  `data:text/javascript,${encodeURIComponent(recipes)}`
)

const turns = (count) =>
  range(count).flatMap((n) => [message(`q${n}`, "user"), message(`a${n}`, "assistant")])

/** A route whose chat has so many turns, and then that of the question `last`. */
async function openLongChat(t, count) {
  const route = await openEcho(t, server)
  await (await route.open({ sync: false, messages: turns(count) })).ask("last")
  return route
}

describe("a chat that is too large", () => {
  for (const earlier of [[], [message("1", "user", HALF)]]) {
    test(`gets 413, aborts its model and adds no stream, after ${earlier.length} turns`, async () => {
      const bucket = await client.bucket(randomUUID()).create()
      const chats = new ChatStore(bucket)
      const streams = async () => (await all(bucket.list())).map(({ id }) => id)
      if (earlier.length > 0) await chats.respond("chat", earlier, () => [])
      await drainAnswers(bucket)
      const before = await streams()

      const signals = []
      const question = message("2", "user", HALF.repeat(2 - earlier.length))
      const response = await chats.respond("chat", [question], (signal) => {
        signals.push(signal)
        return []
      })
      assert.equal(response.status, 413)
      assert.match(await response.text(), /too large.*BODY_TOO_LARGE.*65536/)
      assert.deepEqual(
        signals.map(({ aborted }) => aborted),
        [true],
      )
      assert.deepEqual(await streams(), before)
      assert.deepEqual(await chats.load("chat"), earlier)
    })
  }

  test("shows the cause after one POST, and goes on without that question", async (t) => {
    const route = await openEcho(t, server)
    const page = await (await route.open()).ask("1", HALF + HALF)
    assert.match(page.error.message, /The chat is too large/)
    assert.equal(route.count("POST"), 2)
    page.messages = page.messages.slice(0, -1)
    await page.ask("2")
    assert.equal(await route.stored(), "1,re 1,2,re 2")
  })

  test("gets 413 for a change too", async (t) => {
    const route = await openLongChat(t, 0)
    const change = { type: "insert", id: "2", message: message("2", "user", HALF + HALF) }
    const init = { method: "PATCH", body: JSON.stringify([change]) }
    const response = await route.chats.handle(new Request(`http://backend/?id=${route.id}`, init))
    assert.equal(response.status, 413)
    assert.equal(await route.stored(), "last,re last")
  })
})

test("a question waits for few round trips, and its model for fewer", async () => {
  let trips = 0
  async function countingFetch(url, init) {
    const own = trips + 1
    const response = await fetch(url, init)
    trips = Math.max(trips, own)
    return response
  }
  const bucket = new Headwater(server.url, null, { fetch: countingFetch }).bucket("demo")
  const chats = new ChatStore(bucket)
  const id = randomUUID()
  async function ask(text) {
    const counts = {}
    trips = 0
    await chats.respond(id, [message(text, "user")], () => {
      counts.model = trips
      return []
    })
    counts.response = trips
    await drainAnswers(bucket)
    return counts
  }
  assert.deepEqual(await ask("1"), { model: 1, response: 4 })
  assert.deepEqual(await ask("2"), { model: 2, response: 4 })
})

/** Each opens a page, and returns its chat and a function that sets its messages. */
const PAGES = {
  async Chat(_, route) {
    const chat = await route.open()
    const update = (change) => Object.assign(chat, { messages: change(chat.messages) })
    return { page: { chat }, update }
  },
}
for (const [major, useChat] of Object.entries(USE_CHAT)) {
  PAGES[`useChat of AI SDK ${major}`] = async (t, route) => {
    const transport = new HeadwaterChatTransport(route.transportOptions)
    const page = mountChat({ useChat, id: route.id, transport: () => transport })
    t.after(page.unmount)
    await until(() => page.sync?.isLoaded)
    return { page, update: (change) => page.chat.setMessages(change) }
  }
}

for (const [name, openPage] of Object.entries(PAGES)) {
  describe(`while an answer streams into ${name}`, { concurrency: 2 }, () => {
    async function whileStreaming(t, steps) {
      const route = await openLongChat(t, 3)
      const { page, update } = await openPage(t, route)
      const { readable, writable } = new TransformStream()
      const model = writable.getWriter()
      route.intercept = async (request) =>
        request.method === "POST"
          ? route.chats.respond(route.id, (await request.json()).messages, () => readable, request)
          : undefined
      async function say(delta) {
        await model.write({ type: "text-delta", id: "0", delta })
        await until(() => line(page.chat.messages.slice(-1)).includes(delta))
      }
      const asked = page.chat.sendMessage({ text: "next" })
      try {
        await model.write({ type: "text-start", id: "0" })
        await say("first ")
        await steps({ route, page, update, model, say })
      } finally {
        await model.close()
        await asked
      }
      return route
    }

    test("a token makes the sync look into no earlier message", (t) =>
      whileStreaming(t, async ({ page, say }) => {
        const [part] = page.chat.messages[0].parts
        const { text } = part
        let reads = 0
        Object.defineProperty(part, "text", { get: () => ++reads && text })
        // A save follows a change after 50 ms, and reads the text four times.
        for (const token of range(15)) await Promise.all([say(`${token} `), sleep(60)])
        assert.ok(reads <= 12, `${reads} reads`)
      }))

    test("each change of the page is stored before the answer ends", (t) =>
      whileStreaming(t, async ({ route, page, update, model, say }) => {
        const stores = (text) => until(async () => (await route.stored()).includes(text))
        const changes = {
          "edited,a0": (list) => list.with(0, message("q0", "user", "edited")),
          "a0,q2": (list) => list.toSpliced(2, 2),
          "note,q2": (list) => list.toSpliced(2, 0, message("note", "assistant")),
        }
        for (const [expected, change] of Object.entries(changes)) {
          await say(`before ${expected.length}${expected[0]} `)
          update(change)
          await say(`after ${expected.length}${expected[0]} `)
          await stores(expected)
        }

        const call = { toolCallId: "1", toolName: "pay", input: {} }
        await model.write({ type: "tool-input-available", ...call })
        await until(() => page.chat.messages.at(-1).parts.at(-1).toolCallId)
        await page.chat.addToolOutput({ tool: "pay", toolCallId: "1", output: "paid" })
        await say("last ")
        await stores("tool-pay:paid")

        // The sync must have seen the last token, or the next change would come with it.
        update((list) => list.with(0, message("q0", "user", "again")))
        await stores("again,a0")
        update((list) => {
          list[0].parts[0].text = "in place"
          return [...list]
        })
        await stores("in place,a0")
      }))

    test("a change in place that comes with a token is stored by the end", async (t) => {
      const route = await whileStreaming(t, async ({ page, say }) => {
        for (const token of range(3)) await Promise.all([say(`${token} `), sleep(60)])
        page.chat.messages[0].parts[0].text = "in place"
        await say("last ")
      })
      await until(async () => (await route.stored()).startsWith("in place,a0"))
    })
  })
}

describe("the recipes for long chats", { concurrency: 4 }, () => {
  test("a window limits each request, and the chat keeps all turns", async (t) => {
    const route = await openLongChat(t, 50)
    const page = await route.open({ transport: transportOptions })
    const other = await route.open({ transport: transportOptions })
    await page.ask("1")
    assert.equal(route.prompts.at(-1), `${line(turns(50).slice(-38))},last,re last,1`)
    await other.shows(`${line(turns(50))},last,re last,1,re 1`)
    await other.regenerate()
    await page.ask("2")
    assert.equal(await route.stored(), `${line(turns(50))},last,re last,1,re 1,2,re 2`)
    for (const count of [25, 2]) {
      await page.sendMessage({ text: "edited", messageId: `q${count}` })
      assert.equal(route.prompts.at(-1), `${line(turns(count).slice(-40))},edited`)
      assert.equal(await route.stored(), `${line(turns(count))},edited,re edited`)
    }
  })

  test("a window by setMessages removes the other turns from the chat", async (t) => {
    const route = await openLongChat(t, 50)
    const page = await route.open()
    page.messages = page.messages.slice(-40)
    await until(async () => (await route.chats.load(route.id)).length === 40)
  })

  test("a route that loads the conversation omits what an edit removes", async (t) => {
    const route = await openEcho(t, server)
    route.messagesOf = ({ id, received }) => conversationUpTo(route.chats, id, received)
    const prepareSendMessagesRequest = ({ id, messages }) => ({
      body: { id, received: newMessages(messages) },
    })
    const page = await route.open({ transport: { prepareSendMessagesRequest } })
    await page.ask("1", "2", "3")
    await page.regenerate()
    await page.sendMessage({ text: "new", messageId: page.messages[2].id })
    const third = "1,re 1,2,re 2,3"
    assert.deepEqual(route.prompts.slice(2), [third, third, "1,re 1,new"])
    assert.equal(await route.stored(), "1,re 1,new,re new")
  })

  test("a route that loads the conversation keeps a question that has failed", async (t) => {
    const route = await openEcho(t, server)
    route.messagesOf = ({ id, received }) => {
      if (received.at(-1).parts[0].text === "2") throw new Error("The backend fails.")
      return conversationUpTo(route.chats, id, received)
    }
    const prepareSendMessagesRequest = ({ id, messages }) => ({
      body: { id, received: newMessages(messages) },
    })
    const page = await route.open({ transport: { prepareSendMessagesRequest } })
    await page.ask("1", "2")
    assert.ok(page.error)
    await page.ask("3")
    assert.equal(await route.stored(), "1,re 1,2,3,re 3")
  })

  test("a file by URL may be larger than a chat", async (t) => {
    const route = await openEcho(t, server)
    const file = new File([HALF, HALF], "cat.jpg", { type: "image/jpeg" })
    const url = "http://127.0.0.1/files/cat.jpg"
    await askWithFile(await route.open(), "Look", file, async () => url)
    const [question, answer] = await route.chats.load(route.id)
    assert.deepEqual(question.parts[0], {
      type: "file",
      mediaType: "image/jpeg",
      filename: "cat.jpg",
      url,
    })
    assert.equal(line([answer]), "re Look")
  })
})
