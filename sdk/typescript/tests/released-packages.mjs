// Each released package stores data on today's server, and today's package continues with it:
//
//     HEADWATER_BINARY=… node --test tests/released-packages.mjs

import assert from "node:assert/strict"
import { describe, test } from "node:test"
import { ChatStore } from "headwater-client/ai"
import { join as joinDocument, joinLoaded, LORO, YJS } from "./documents.mjs"
import { COMMITS, packageOf } from "./releases.mjs"
import { all, BINARY, messagesOf, newPath, setUp, until } from "./support.mjs"

const { server, client } = await setUp("--whole-reads", "--state-offsets")

const question = (text) => ({ id: text, role: "user", parts: [{ type: "text", text }] })
const textsOf = (messages) => messages.map(({ parts }) => parts.at(-1).text)

/** Asks a question behind the stored messages, and waits until its answer is stored. */
async function ask(Store, bucket, text, answer) {
  const writes = []
  const chats = new Store(bucket, { waitUntil: (writing) => writes.push(writing) })
  const response = await chats.respond(
    "chat",
    [...(await chats.load("chat")), question(text)],
    () => [
      { type: "start" },
      { type: "text-start", id: "0" },
      { type: "text-delta", id: "0", delta: answer },
      { type: "text-end", id: "0" },
      { type: "finish" },
    ],
  )
  assert.equal(response.status, 200)
  await Promise.all(writes)
}

for (const [version, commit] of Object.entries(COMMITS)) {
  const released = await packageOf(version, ["index", "ai", "loro", "yjs"])
  const oldClient = new released.Headwater(server.url)

  describe(`the package of ${version}`, () => {
    test("stores events with keys, a producer and a snapshot", async () => {
      const path = newPath()
      const old = await oldClient.stream(path).create({ attrs: { name: "Zoë" }, ttlSeconds: 3600 })
      const writer = old.writer({ producerId: "job ü", epoch: 1 })
      for (const amount of [30, 12]) writer.append(amount)
      await writer.flush()
      const { offset } = await old.head()
      await old.append([-2], { expectOffset: offset, key: "coupon ü" })
      const sum = { initial: 0, fold: (due, amount) => due + amount }
      assert.deepEqual(await old.update({ ...sum, decide: (due) => [-due] }), [-40])
      await old.publishSnapshot(offset, 42)
      await old.retain(offset)

      const stream = client.stream(path)
      await stream.append([-2], { key: "coupon ü" })
      assert.deepEqual(await stream.update({ ...sum, decide: (due) => [due + 7] }), [7])
      const fenced = stream.writer({ producerId: "job ü", epoch: 0 })
      fenced.append(0)
      await assert.rejects(fenced.flush(), { code: "PRODUCER_FENCED" })
      assert.deepEqual(await stream.attrs(), { name: "Zoë" })
      await stream.close()
      assert.deepEqual(await messagesOf(old.follow({ offset })), [-2, -40, 7])
    })

    test("reads the stored events in pages, whatever the settings for plain reads are", async () => {
      const old = await oldClient.stream(`/v1/stream/${commit}`).create()
      const event = (key) => ({ key, value: "x".repeat(40_000), headers: { operation: "insert" } })
      const events = [event("a"), event("b")]
      await old.append(events)
      const pages = (await all(old.read())).map(({ messages }) => messages)
      assert.deepEqual(pages, [[event("a")], [event("b")]])

      const followed = messagesOf(old.follow())
      const state = {
        name: "events",
        version: 1,
        initial: [],
        fold: (seen, next) => [...seen, next],
      }
      const decide = (seen) => [event(seen.map(({ headers }) => headers.offset ?? "none").join())]
      await (old.state ? old.state(state).update(decide) : old.update({ ...state, decide }))
      await old.close()
      assert.deepEqual(await followed, [...events, event("none,none")])
    })

    test("writes an answer", async () => {
      const path = newPath()
      const old = await oldClient.stream(path).create()
      const followed = messagesOf(old.follow())
      assert.equal(await released.writeAnswer(old, ["It is ", "paid."]), "complete")
      const events = await messagesOf(client.stream(path).read())
      assert.equal(events.map(({ text }) => text ?? "").join(""), "It is paid.")
      assert.deepEqual(await followed, events)
    })

    for (const [kind, sync] of [
      [YJS, released.syncYDoc],
      [LORO, released.syncLoroDoc],
    ]) {
      test(`shares a ${kind.name} document with a snapshot`, async (t) => {
        const path = newPath()
        const stream = await oldClient.stream(path, BINARY).create()
        const old = joinDocument(t, { ...kind, sync }, stream)
        await until(() => old.log.status === "live")
        old.type("a")
        await old.log.flush()
        await until(async () => {
          await old.log.publish()
          return (await all(stream.bootstrap()))[0].snapshot?.length > 0
        })
        old.type("b")
        await old.log.flush()

        const editor = await joinLoaded(t, kind, client.stream(path, BINARY))
        assert.equal(editor.text(), "ab")
        editor.type("c")
        await old.sees("abc")
        assert.deepEqual([old.errors, editor.errors], [[], []])
      })
    }

    if (!released.ChatStore) return
    test("stores a chat", async () => {
      const oldBucket = await oldClient.bucket(`chats-${commit}`).create()
      await ask(released.ChatStore, oldBucket, "one?", "one")
      await ask(released.ChatStore, oldBucket, "two?", "two")
      const bucket = client.bucket(`chats-${commit}`)
      await ask(ChatStore, bucket, "three?", "three")
      const texts = textsOf(await new ChatStore(bucket).load("chat"))
      assert.deepEqual(texts, ["one?", "one", "two?", "two", "three?", "three"])
    })
  })
}
