// Sends the same requests to the official Node server and to Headwater, and compares what the
// official client sees. The last test has the differences of §23 of the protocol.
//
//   HEADWATER_BINARY=PATH [SEED=N] node --test comparison.test.mjs

import assert from "node:assert/strict"
import { after, test } from "node:test"
import { DurableStream, IdempotentProducer, stream as read } from "@durable-streams/client"
import { DurableStreamTestServer } from "@durable-streams/server"
import { randomFrom } from "../support/random.mjs"
import { openServer, until } from "../support/server.mjs"

const SEED = Number(process.env.SEED ?? 1)
const STEPS = 400
const JSON_TYPE = "application/json"
const TYPES = [JSON_TYPE, JSON_TYPE, "text/plain", "application/octet-stream"]
const NO_RETRIES = { initialDelay: 1, maxDelay: 1, multiplier: 1, maxRetries: 0 }

const reference = new DurableStreamTestServer({ host: "127.0.0.1", port: 0, longPollTimeout: 500 })
const args = ["--whole-reads", "--state-offsets"]
const headwater = await openServer({ binary: process.env.HEADWATER_BINARY, args })
const origins = [await reference.start(), headwater.url]
after(() => Promise.all([reference.stop(), headwater.stop()]))

/** One stream on one server. Offsets differ by server, so results count appends instead. */
class Subject {
  /** The offset after each append. */
  ends = []

  constructor(origin, path) {
    this.path = path
    this.url = origin + path
  }

  handle(options) {
    return new DurableStream({ url: this.url, backoffOptions: NO_RETRIES, ...options })
  }

  async head() {
    const { exists, contentType, offset, streamClosed } = await this.handle().head()
    if (exists && offset !== this.ends.at(-1)) this.ends.push(offset)
    return { exists, contentType, streamClosed, appends: this.ends.indexOf(offset) }
  }

  /** Replaces `headers.offset` by the append that has the event. */
  normalize(message) {
    const offset = message?.headers?.offset
    if (!/^[\d_]{20,}$/.test(offset)) return message
    const append = this.ends.findIndex((end) => end >= offset)
    return { ...message, headers: { ...message.headers, offset: append } }
  }

  /** Reads from `offset`. A live read goes on until it has what `meanwhile` writes. */
  async read(offset, live, meanwhile) {
    const response = await read({ url: this.url, offset, live, backoffOptions: NO_RETRIES })
    const isJson = response.contentType === JSON_TYPE
    const batches = []
    const subscribe = isJson ? "subscribeJson" : "subscribeBytes"
    response[subscribe]((batch) => void batches.push(batch))
    try {
      if (live && !response.streamClosed) {
        await meanwhile()
        const tail = await this.head()
        const isAtTail = (last) => last?.offset === this.ends.at(-1)
        await until(
          () => isAtTail(batches.at(-1)) && batches.at(-1).streamClosed === tail.streamClosed,
        )
      } else {
        await until(() => batches.length > 0)
      }
    } finally {
      response.cancel()
    }
    const { upToDate, streamClosed, offset: end } = batches.at(-1)
    const content = isJson
      ? batches.flatMap(({ items }) => items).map((message) => this.normalize(message))
      : Buffer.concat(batches.map(({ data }) => data)).toString("latin1")
    return {
      content,
      isAtTail: upToDate || streamClosed,
      streamClosed,
      appends: this.ends.indexOf(end),
    }
  }
}

const subjectsOf = (path) => origins.map((origin) => new Subject(origin, `/v1/stream/${path}`))

/** Only the status of a refusal counts, since the servers word their errors differently. */
function refusal(error) {
  if (!error.status) throw error
  return { status: error.status }
}

function generator(seed) {
  const random = randomFrom(seed)
  const below = (limit) => Math.floor(random() * limit)
  const pick = (items) => items[below(items.length)]
  const text = () => pick(["a", "b ", "zwölf\n", "\n\ndata: 🙂", '"headers":{', "x".repeat(2000)])
  const operation = () => pick(["insert", "update", "delete", "other"])
  const message = () =>
    pick([
      {
        type: "row",
        key: `${below(9)}`,
        value: { text: text() },
        headers: { operation: operation() },
      },
      { headers: { offset: "mine", operation: operation(), txid: text() }, key: "k" },
      { headers: { control: pick(["reset", "snapshot-end"]) } },
      { value: { headers: { operation: "insert" } } },
      { headers: pick([{ operation: 1 }, { offset: "mine" }, {}, null, "operation", []]) },
      [{ headers: { operation: "insert" } }],
      pick([text(), below(100), null, true]),
    ])
  function body(contentType) {
    if (contentType === "text/plain") return text()
    if (contentType !== JSON_TYPE)
      return Uint8Array.from({ length: 1 + below(9) }, () => below(256))
    const indent = pick([0, 0, 1])
    return Array.from({ length: 1 + below(3) }, () =>
      JSON.stringify(message(), null, indent),
    ).join()
  }
  return { below, pick, body }
}

/** Each returns a step, which runs on both servers. */
function stepsOf({ below, pick, body }) {
  const anyEnd = () => {
    const choice = below(1000)
    return ({ ends }) => ends[choice % ends.length]
  }
  return {
    create(contentType) {
      const options = { contentType, closed: below(12) === 0, ttlSeconds: pick([undefined, 3600]) }
      if (below(2))
        options.body = contentType === JSON_TYPE ? `[${body(contentType)}]` : body(contentType)
      return (subject) =>
        subject
          .handle()
          .create(options)
          .then(() => "created")
    },
    append(contentType) {
      const data = body(contentType)
      const seq = pick([undefined, undefined, `${below(10)}`])
      return (subject) => subject.handle({ contentType }).append(data, { seq })
    },
    appendOtherType: () => (subject) => subject.handle({ contentType: "text/html" }).append("<p>"),
    produce(contentType) {
      const data = body(contentType)
      const epoch = below(3)
      return async (subject) => {
        const errors = []
        const options = { epoch, onError: (error) => errors.push(error.status ?? error.name) }
        const producer = new IdempotentProducer(subject.handle({ contentType }), "writer", options)
        producer.append(data)
        await producer.flush()
        return errors
      }
    },
    read() {
      const start = pick([() => "-1", () => "now", anyEnd(), anyEnd()])
      return (subject) => subject.read(start(subject), false)
    },
    follow(contentType) {
      const start = pick([() => "-1", () => "now", anyEnd()])
      const live = pick(["sse", "long-poll"])
      const data = body(contentType)
      const closes = below(8) === 0
      return (subject) => {
        const handle = subject.handle({ contentType })
        const write = () => (closes ? handle.close({ body: data }) : handle.append(data))
        return subject.read(start(subject), live, write)
      }
    },
    close: () => (subject) =>
      subject
        .handle()
        .close()
        .then(() => "closed"),
    delete: () => async (subject) => {
      await subject.handle().delete()
      subject.ends = []
    },
    fork(contentType) {
      const start = anyEnd()
      return async (subject, source) => {
        const offset = start(source)
        const headers = { "stream-forked-from": source.path }
        if (offset) headers["stream-fork-offset"] = offset
        await subject.handle({ headers }).create({ contentType })
        subject.ends = source.ends.filter((end) => end <= offset)
      }
    },
  }
}

test("a seeded sequence of requests has the same results", async () => {
  const generate = generator(SEED)
  const steps = stepsOf(generate)
  const weights = { append: 8, read: 6, follow: 3, produce: 2, create: 2, fork: 2 }
  const names = Object.keys(steps).flatMap((name) => Array(weights[name] ?? 1).fill(name))
  const streams = []
  const succeeded = new Set()

  for (let number = 0; number < STEPS; number++) {
    const name = number % 20 === 0 ? "create" : generate.pick(names)
    const source = generate.pick(streams.slice(-4))
    if (number % 20 === 0 || name === "fork") {
      const contentType = name === "fork" ? source.contentType : generate.pick(TYPES)
      streams.push({ contentType, subjects: subjectsOf(`seeded/${number}`) })
    }
    const { contentType, subjects } = number % 20 === 0 || name === "fork" ? streams.at(-1) : source
    const step = steps[name](contentType)
    const [expected, actual] = await Promise.all(
      subjects.map(async (subject, side) => ({
        result: await step(subject, source?.subjects[side]).catch(refusal),
        head: await subject.head().catch(refusal),
      })),
    )
    assert.deepEqual(
      actual,
      expected,
      `seed ${SEED}, step ${number}: ${name} of ${subjects[0].path}`,
    )
    if (!actual.result?.status) succeeded.add(name)
  }
  assert.deepEqual(
    Object.keys(steps).filter((name) => !succeeded.has(name)),
    ["appendOtherType"],
  )
})

test("one read has a stream of several pages", async () => {
  const event = JSON.stringify({ value: "x".repeat(900_000), headers: { operation: "insert" } })
  for (const contentType of [JSON_TYPE, "text/plain"]) {
    const results = []
    for (const subject of subjectsOf(`long/${contentType}`)) {
      const handle = await subject.handle().create({ contentType })
      for (let n = 0; n < 6; n++) await handle.append(event).then(() => subject.head())
      results.push(await subject.read("-1", false))
    }
    const [expected, actual] = results
    assert.equal(actual.appends, 5)
    assert.ok(JSON.stringify(actual) === JSON.stringify(expected), contentType)
  }
})

test("the servers differ as the protocol says", async () => {
  let count = 0
  /** Runs `probe` on a new JSON stream of each server. */
  function both(body, probe) {
    const probes = subjectsOf(`differences/${count++}`).map(async (subject) => {
      await subject.handle().create({ contentType: JSON_TYPE, body })
      return probe(subject.url, subject).catch(refusal)
    })
    return Promise.all(probes)
  }
  const json = async (url, offset) => (await read({ url, offset, live: false })).json()
  const status = async (url, init) => (await fetch(url, init)).status

  const event = { headers: { operation: "insert" } }
  const afterFirstEvent = async (url) =>
    (await json(url, (await json(url))[0].headers.offset)).length
  assert.deepEqual(await both(JSON.stringify([event, event]), afterFirstEvent), [0, 1])

  const text = async (url) => (await fetch(url)).text()
  assert.deepEqual(await both('{"a": 1.0}', text), ['[{"a":1}]', '[{"a": 1.0}]'])

  async function isUpToDateAtClose(url, subject) {
    await subject.handle().close()
    return (await text(`${url}?offset=-1&live=sse`)).includes('"upToDate":true')
  }
  assert.deepEqual(await both("1", isUpToDateAtClose), [false, true])

  const indented = subjectsOf("differences/text").map(async (subject) => {
    const handle = await subject.handle().create({ contentType: "text/plain" })
    return (await subject.read("-1", "sse", () => handle.append(" a"))).content
  })
  assert.deepEqual(await Promise.all(indented), ["a", " a"])

  const inside = (url) => status(`${url}?offset=0000000000000000_0000000000000001`)
  assert.deepEqual(await both('"long"', inside), [200, 400])
  assert.deepEqual(await both("1", (url) => status(`${url}?offset=-1&live=true`)), [200, 400])
  assert.deepEqual(await both("1", (url) => status(`${url}/`, { method: "PUT" })), [201, 400])

  const looseDate = { method: "PUT", headers: { "stream-expires-at": "1 January 2099" } }
  assert.deepEqual(await both("1", (url) => status(`${url}-date`, looseDate)), [201, 400])
  const looseType = { method: "PUT", headers: { "content-type": "json" } }
  assert.deepEqual(await both("1", (url) => status(`${url}-type`, looseType)), [201, 400])
})
