// What the application's route gets from a page, and what a turn costs.

import assert from "node:assert/strict"
import { describe, test } from "node:test"
import { generateId, validateUIMessages } from "ai"
import { answerState } from "headwater-client/ai"
import { z } from "zod"
import { ChatLog, changesAfter } from "../dist/ai/chat-log.js"
import { POST } from "./chat-chunks.mjs"
import { line, message, openEcho } from "./chat-echo.mjs"
import { all, proxyWithClient, setUp, until } from "./support.mjs"

const { server } = await setUp()
const asRows = (messages) =>
  messages.map((saved, row) => message(`row-${row}`, saved.role, line([saved])))
const refusePosts = ({ method }) => method === "POST" && new Response("No credit", { status: 402 })

describe("the route", { concurrency: 4 }, () => {
  test("gets the edited text from a page without a sync", async (t) => {
    const route = await openEcho(t, server)
    await (await route.open({ sync: false })).ask("1", "Monday")
    const page = await route.open({ sync: false, messages: await route.chats.load(route.id) })
    page.messages = [...page.messages.slice(0, 2), message(page.messages[2].id, "user", "Friday")]
    await page.regenerate()
    page.messages = page.messages.with(3, message(page.messages[3].id, "assistant", "corrected"))
    await page.ask("3")
    assert.deepEqual(route.prompts.slice(2), ["1,re 1,Friday", "1,re 1,Friday,corrected,3"])
  })

  test("gets the messages of the application's database, but no replaced answer", async (t) => {
    const route = await openEcho(t, server)
    const first = await (await route.open({ sync: false })).ask("1")
    const copy = await route.chats.load(route.id)
    await first.regenerate()
    const messages = [...copy, message("staff", "assistant")]
    await (await route.open({ sync: false, messages })).ask("2")
    assert.equal(route.prompts.at(-1), "1,re 1,staff,2")
  })

  test("gets an edit that a new page without a sync makes by setMessages", async (t) => {
    const route = await openEcho(t, server)
    await (await route.open()).ask("1", "2")
    const [{ id }] = await route.chats.load(route.id)
    const stale = await route.open({ sync: false, messages: [message(id, "user", "1")] })
    await stale.regenerate()
    assert.match(stale.error.message, /changed on another device/)
    const page = await route.open({ sync: false, messages: [message(id, "user", "new")] })
    await page.regenerate()
    assert.equal(await route.stored(), "new,re new")
  })

  test("regenerates for a new page without a sync after the removal of a question", async (t) => {
    const route = await openEcho(t, server)
    const first = await (await route.open()).ask("1", "2")
    first.messages = first.messages.toSpliced(1, 2)
    await until(async () => (await route.stored()) === "1,re 2")
    const page = await route.open({ sync: false, messages: await route.chats.load(route.id) })
    await page.regenerate()
    assert.equal(await route.stored(), "1,re 1")
  })

  test("gets each turn once from a page that has the ids of its database", async (t) => {
    const route = await openEcho(t, server)
    const openWith = (saved) => route.open({ sync: false, messages: asRows(saved) })
    const first = await (await openWith([])).ask("yes")
    const second = await (await openWith(first.messages)).ask("yes")
    await (await openWith(second.messages)).regenerate()
    const stale = await (await openWith(first.messages)).ask("yes")
    assert.ifError(stale.error)
    const turns = (count) => `${"yes,re yes,".repeat(count)}yes`
    assert.deepEqual(route.prompts, [turns(0), turns(1), turns(1), turns(2)])
  })

  test("gets a text that the database has corrected, unless that is out of date", async (t) => {
    const route = await openEcho(t, server)
    await (await route.open()).ask("secret")
    const [question, answer] = await route.chats.load(route.id)
    const openWith = (text) => {
      const messages = [message(question.id, "user", text), message(answer.id, "assistant", "re")]
      return route.open({ sync: false, messages })
    }
    await (await openWith("redacted")).ask("2")
    await (await openWith("secret")).ask("3")
    const prompts = ["redacted,re secret,2", "redacted,re secret,2,re 2,3"]
    assert.deepEqual(route.prompts.slice(1), prompts)
  })

  test("may add the last message to the stored ones", async (t) => {
    const route = await openEcho(t, server)
    route.messagesOf = async ({ id, last }) => [...(await route.chats.load(id)), last]
    const prepareSendMessagesRequest = ({ id, messages }) => ({
      body: { id, last: messages.at(-1) },
    })
    const page = await route.open({ transport: { prepareSendMessagesRequest } })
    await page.ask("1", "2")
    await page.regenerate()
    assert.equal(await route.stored(), "1,re 1,2,re 2")
    page.messages = page.messages.slice(2)
    await page.ask("3")
    assert.equal(route.prompts.at(-1), "2,re 2,3")
    const { headers } = route.requests.find(({ method }) => method === "PATCH")
    assert.equal(headers.get("content-type"), "application/json")
  })

  test("may validate metadata, and change the messages that it stores", async (t) => {
    const route = await openEcho(t, server)
    const metadataSchema = z.strictObject({ checked: z.boolean() }).optional()
    route.messagesOf = async ({ messages }) => {
      const valid = await validateUIMessages({ messages, metadataSchema })
      return valid.with(-1, { ...valid.at(-1), metadata: { checked: true } })
    }
    const page = await (await route.open()).ask("fail", "2")
    assert.ifError(page.error)
    await until(() => page.messages[2].metadata?.checked)
    for (const messages of [page.messages, await route.chats.load(route.id)]) {
      assert.equal(`${messages.map(answerState)}`, "complete,failed,complete,complete")
    }
  })

  test("runs once for a question that a change overtakes", async (t) => {
    const route = await openEcho(t, server)
    const asker = await (await route.open()).ask("1", "2")
    const other = await route.open()
    route.intercept = async ({ method }) => {
      if (method !== "POST") return
      other.messages = other.messages.slice(2)
      await until(async () => (await route.stored()) === "2,re 2")
    }
    await asker.ask("3")
    await asker.shows("2,re 2,3,re 3")
    assert.equal(route.count("POST"), 3)
  })

  test("does not get a removed question from the request that has waited for it", async (t) => {
    const route = await openEcho(t, server)
    const asker = await (await route.open()).ask("1")
    const other = await route.open()
    let waiting
    route.intercept = async ({ method, url }) => {
      if (method === "POST" && !waiting) {
        await asker.stop()
        await until(() => asker.status === "ready")
        waiting = asker.ask("3")
      } else if (waiting && url.includes("announce=")) {
        route.intercept = () => undefined
        await until(() => other.status === "ready" && other.messages.length > 2)
        other.messages = other.messages.slice(0, 2)
        await until(async () => (await route.stored()) === "1,re 1")
      }
    }
    await asker.ask("2")
    await until(() => waiting && route.prompts.length === 3)
    assert.equal(route.prompts.at(-1), "1,re 1,3")
    await asker.shows("1,re 1,3,re 3")
  })

  test("does not get a slow question again that the next one has stored", async (t) => {
    const route = await openEcho(t, server)
    const page = await (await route.open()).ask("1")
    route.intercept = async ({ url }) => {
      if (!url.includes("announce=")) return
      route.intercept = () => undefined
      await page.ask("3")
      page.messages = page.messages.slice(0, 2)
      await until(async () => (await route.stored()) === "1,re 1")
    }
    await page.ask("2")
    assert.ifError(page.error)
    assert.deepEqual(route.prompts, ["1", "1,re 1,2,3"])
  })

  test("gets no removed turn back from a response that comes during the next request", async (t) => {
    const route = await openEcho(t, server)
    let hasResponded = false
    let next
    async function delaying(url, init) {
      const response = await route.transportOptions.fetch(url, init)
      if (init.method !== "POST" || route.prompts.length === 1) return response
      if (next) {
        hasResponded = true
        await until(() => line(page.messages).includes("re 2"))
      } else {
        page.messages = page.messages.slice(2)
        next = page.ask("3")
        await until(() => hasResponded)
      }
      return response
    }
    const page = await route.open({ transport: { fetch: delaying } })
    await page.ask("1", "2")
    await next
    await page.ask("4")
    assert.equal(route.prompts.at(-1), "2,re 2,3,re 3,4")
  })

  test("hides no question by the slow first request of a new chat", async (t) => {
    const route = await openEcho(t, server)
    const page = await route.open()
    route.intercept = async ({ method }) => {
      if (method !== "POST") return
      route.intercept = () => undefined
      await page.ask("2")
    }
    await page.ask("1")
    assert.ifError(page.error)
    assert.equal(await route.stored(), "1,2,re 2")
    await page.shows("1,2,re 2")
  })

  test("hides no question by a request that comes after its page has got an error", async (t) => {
    const route = await openEcho(t, server)
    const page = await route.open()
    let lateBody
    route.intercept = async (request) => {
      if (request.method !== "POST") return undefined
      route.intercept = () => undefined
      lateBody = await request.json()
      await page.ask("2")
      return new Response(null, { status: 504 })
    }
    await page.ask("1")
    assert.equal(
      (await route.chats.respond(route.id, lateBody.messages, () => [], POST)).status,
      409,
    )
    assert.equal(await route.stored(), "1,2,re 2")
  })

  test("stops no running answer by a refusal, and the question stays on its page", async (t) => {
    const route = await openEcho(t, server)
    const [first, other] = [await route.open(), await route.open({ sync: false })]
    const asked = first.ask("long")
    await first.shows("long,re long")
    route.intercept = refusePosts
    await other.ask("2")
    await first.ask("3")
    first.messages = [...first.messages, message("notice", "assistant")]
    route.finish()
    await asked
    await until(async () => (await route.stored()) === "long,re long end,notice")
    await first.ask("4")
    await first.shows("long,re long end,3,notice,4")
    assert.equal(await route.stored(), "long,re long end,notice")
  })
})

test("neither tab downloads the earlier turns again", async (t) => {
  const proxy = await proxyWithClient(t, server)
  const route = await openEcho(t, server)
  let responseBytes = 0
  async function throughProxy(url, init) {
    const response = await route.transportOptions.fetch(url, init)
    const text = await response.text()
    responseBytes += text.length
    return new Response(text.replaceAll(server.url, proxy.url) || null, response)
  }
  const page = await route.open({ transport: { fetch: throughProxy } })
  const other = await route.open({ transport: { fetch: throughProxy } })
  const url = `data:image/jpeg;base64,${"A".repeat(100_000)}`
  await page.sendMessage({ text: "1", files: [{ type: "file", mediaType: "image/jpeg", url }] })
  const isShownInBoth = () => until(() => line(other.messages) === line(page.messages))
  await isShownInBoth()
  // The second tab has downloaded the photo once.
  const readsOfPhoto = () => proxy.requests.filter(({ url }) => /answer-.*offset=-1/.test(url))
  assert.equal(readsOfPhoto().length, 1)
  proxy.requests.length = 0
  for (const question of ["2", "3"]) {
    await page.ask(question)
    await isShownInBoth()
  }
  const reads = proxy.requests.filter(({ url }) => url.includes("/answer-"))
  assert.ok(reads.length > 0)
  assert.deepEqual(
    reads.map(({ url }) => url).filter((url) => !/offset=0*[1-9]\d{5}/.test(url)),
    [],
  )
  assert.ok(responseBytes < 150_000, `${responseBytes} bytes`)
})

test("a page does not download the changes of earlier turns again", async (t) => {
  const route = await openEcho(t, server)
  const page = await route.open()
  async function askAndRate(question, rating) {
    await page.ask(question)
    page.messages = page.messages.with(-1, { ...page.messages.at(-1), metadata: { rating } })
    await until(async () => (await route.chats.load(route.id)).at(-1).metadata?.rating === rating)
  }
  await askAndRate("1", "A".repeat(100_000))
  await askAndRate("2", "good")
  await askAndRate("3", "good")
  const address = await route.chats.handle(new Request(`http://backend/?id=${route.id}`))
  const { answer } = await address.json()
  const { records } = await ChatLog.readSince(route.bucket.stream(`chat-${route.id}`), answer.id)
  assert.equal(changesAfter(answer.id, records).length, 1)
  assert.ok(JSON.stringify(records).length < 10_000)
})

test("an expired answer leaves the messages of an open page alone", async (t) => {
  const route = await openEcho(t, server)
  const page = await (await route.open()).ask("1")
  const [answer] = await all(route.bucket.list({ prefix: `answer-${route.id}.` }))
  await route.bucket.stream(answer.id).delete()
  await page.ask("2")
  assert.equal(route.prompts.at(-1), "1,re 1,2")
})

for (const undoesEdit of [false, true]) {
  test(`a removal after a refused edit is stored, with undo: ${undoesEdit}`, async (t) => {
    const route = await openEcho(t, server)
    const page = await (await route.open()).ask("1", "2")
    const before = [...page.messages]
    route.intercept = refusePosts
    await page.sendMessage({ text: "new", messageId: before[2].id })
    if (undoesEdit) page.messages = before
    await page.shows(undoesEdit ? "1,re 1,2,re 2" : "1,re 1,new")
    page.messages = page.messages.slice(0, 2)
    await until(async () => (await route.stored()) === "1,re 1")
  })
}

test("a refused first question creates no stream", async (t) => {
  const route = await openEcho(t, server)
  route.intercept = refusePosts
  const page = await (await route.open()).ask("1")
  assert.ok(page.error)
  const address = await route.chats.handle(new Request(`http://backend/?id=${route.id}`))
  assert.equal((await address.json()).chat.offset, "-1")
})

test("a deleted chat empties a page, although an announcement has created its stream", async (t) => {
  const route = await openEcho(t, server)
  const page = await (await route.open()).ask("1")
  let isAsleep = true
  route.intercept = async () => {
    await until(() => !isAsleep)
  }
  await route.chats.delete(route.id)
  await route.chats.handle(new Request(`http://backend/?id=${route.id}&pending=2/`))
  isAsleep = false
  await page.shows("")
})

test("a page notices a chat that is deleted and begun again right after its GET", async (t) => {
  const route = await openEcho(t, server)
  const page = await (await route.open()).ask("1", "2")
  const late = await openEcho(t, server)
  const watcher = await late.open({ id: route.id })
  late.intercept = async (request) => {
    late.intercept = () => undefined
    const response = await route.chats.handle(request)
    await route.chats.delete(route.id)
    await (await route.open({ sync: false })).ask("new")
    return response
  }
  page.messages = page.messages.slice(1)
  await watcher.shows("new,re new")
})

for (const [name, change] of Object.entries({
  regeneration: (page) => page.regenerate(),
  edit: (page) => page.sendMessage({ text: "new", messageId: page.messages[0].id }),
  removal: (page) => Object.assign(page, { messages: page.messages.slice(2) }),
})) {
  test(`a copy from before a turn and its ${name} changes nothing`, async (t) => {
    const route = await openEcho(t, server)
    const page = await (await route.open()).ask("1", "2")
    const cached = structuredClone(page.messages)
    await change(page)
    await page.ask("3")
    const stored = await route.stored()
    page.messages = cached
    await page.ask("4")
    assert.equal(await route.stored(), `${stored},4,re 4`)
  })
}

test("setMessages brings back a version of the history", async (t) => {
  const route = await openEcho(t, server)
  const page = await (await route.open()).ask("1")
  page.messages = []
  await page.ask("2", "3", "4")
  const [oldest] = await route.chats.history(route.id)
  page.messages = oldest
  await until(async () => (await route.stored()) === "1,re 1")
})

test("setMessages undoes an edit of the newest question, and with new ids any edit", async (t) => {
  const route = await openEcho(t, server)
  const page = await (await route.open()).ask("1", "2")
  const edit = (index) => page.sendMessage({ text: "new", messageId: page.messages[index].id })
  await edit(2)
  const history = await route.chats.history(route.id)
  const version = history.find((messages) => line(messages) === "1,re 1,2,re 2")
  page.messages = structuredClone(version)
  await page.ask("3")
  assert.equal(await route.stored(), "1,re 1,2,re 2,3,re 3")
  await edit(0)
  await page.ask("4")
  page.messages = version.map((restored) => ({ ...restored, id: generateId() }))
  await page.ask("5")
  assert.equal(await route.stored(), "1,re 1,2,re 2,5,re 5")
})

test("a backend says that a new chat has no changes", async (t) => {
  const { chats, id } = await openEcho(t, server)
  const address = await (await chats.handle(new Request(`http://backend/?id=${id}`))).json()
  assert.equal(address.hasChanges, false)
})
