import assert from "node:assert/strict"
import { test } from "node:test"
import { setTimeout } from "node:timers/promises"
import { Conflict, finishInterrupted, Headwater, stopAnswer, writeAnswer } from "headwater-client"
import { holdTimers } from "./held-timers.mjs"
import { messagesOf, newPath, range, setUp } from "./support.mjs"

const { server, client } = await setUp()
const create = (path = newPath()) => client.stream(path).create()
const shown = async (stream) =>
  (await messagesOf(stream.read())).map((event) => event.text ?? event.reason ?? event.type).join()

/** After a stop, `writeAnswer` waits so long for the stored end and for the model. */
const GRACE_MS = 2000

async function* tokens(between) {
  yield "a"
  await between()
  yield "b"
}

test("an answer is complete through kill -9, and has one writer", async () => {
  const stream = await create()
  const model = tokens(async () => {
    await server.crash()
    await assert.rejects(writeAnswer(stream, ["other"]), Conflict)
  })
  assert.equal(await writeAnswer(stream, model), "complete")
  await stopAnswer(stream)
  assert.equal(await shown(stream), "start,a,b,complete")
})

test("an answer outlasts a token function that fails at its first call", async () => {
  const path = newPath()
  const stream = await create(path)
  let calls = 0
  function token() {
    if (calls++ === 0) throw new Error("the token endpoint has failed")
    return "token"
  }
  assert.equal(await writeAnswer(new Headwater(server.url, token).stream(path), ["a"]), "complete")
  assert.equal(await shown(stream), "start,a,complete")
})

test("a reader stops the answer and the model", async () => {
  const stream = await create()
  async function* model() {
    await stopAnswer(stream)
    for (const _ of range(6000)) yield await setTimeout(10, "a")
    exhausted = true
  }
  let exhausted = false
  assert.equal(await writeAnswer(stream, model()), "stopped")
  assert.deepEqual([await shown(stream), exhausted], ["start,stopped", false])
})

test("a signal stops the answer", async (t) => {
  holdTimers(t, (ms) => ms === GRACE_MS)
  const [stream, stop] = [await create(), new AbortController()]
  const model = tokens(() => stop.abort())
  assert.equal(await writeAnswer(stream, model, stop), "stopped")
  assert.equal(await shown(stream), "start,a,stopped")
})

for (const isRemote of [true, false]) {
  test(`an answer waits for the model's finally after a ${isRemote ? "stop" : "signal"}`, async () => {
    const stream = await create()
    const stop = new AbortController()
    let hasSaved = false
    async function* model(signal) {
      try {
        await (isRemote ? stopAnswer(stream) : stop.abort())
        yield await setTimeout(120_000, "a", { signal })
      } finally {
        hasSaved = await setTimeout(200, true)
      }
    }
    assert.deepEqual([await writeAnswer(stream, model, stop), hasSaved], ["stopped", true])
  })
}

test("an answer does not wait for a silent model that has no signal", async (t) => {
  holdTimers(t, (ms) => ms === GRACE_MS)
  const stream = await create()
  const order = []
  const model = {
    [Symbol.asyncIterator]: () => model,
    next: () => stopAnswer(stream).then(() => new Promise(() => {})),
    return: () => setTimeout(60_000, null, { ref: false }).then(() => order.push("model")),
  }
  await writeAnswer(stream, model).then(() => order.push("answer"))
  assert.deepEqual(order, ["answer"])
})

test("an error of the model ends the answer", async () => {
  const stream = await create()
  const model = tokens(() => Promise.reject(new Error("overloaded")))
  await assert.rejects(writeAnswer(stream, model), /overloaded/)
  assert.equal(await shown(stream), "start,a,error")
})

test("only started, open answers with the prefix count as interrupted", async () => {
  const streams = await Promise.all(["x1", "x2", "x3", "y"].map((id) => create(`/demo/${id}`)))
  await writeAnswer(streams[1], [])
  for (const stream of streams.slice(2)) await stream.append([{ type: "start" }])
  await assert.rejects(finishInterrupted(client.bucket("demo")), TypeError)
  await finishInterrupted(client.bucket("demo"), "x", { silenceMs: 0 })
  const expected = ["", "start,complete", "start,interrupted", "start"]
  assert.deepEqual(await Promise.all(streams.map(shown)), expected)
})
