// What an application does with the package. This file uses nothing that a runtime lacks.

import { Headwater, writeAnswer } from "headwater-client"
import { syncYDoc } from "headwater-client/yjs"
import { Doc } from "yjs"

const BINARY = { contentType: "application/octet-stream" }

export const EXPECTED = {
  changes: ["a"],
  followers: [
    [1, 2, 3, "ü😀"],
    [1, 2, 3, "ü😀"],
  ],
  bytes: [0, 255],
  projection: "late",
  bootstrap: ["3", 4],
  update: [7],
  refusal: "OFFSET_MISMATCH",
  request: { name: "Zoë" },
  cancellation: "AbortError",
  answer: ["complete", "Hello"],
  document: "typed",
  intermediaries: [
    ["FOREIGN_RESPONSE", "FOREIGN_RESPONSE", "FOREIGN_RESPONSE"],
    [307, 308],
  ],
}

/** Below `front`, the first segment of a path is the status of the response. */
export async function scenario(url, name, front) {
  const client = new Headwater(url, async () => "token", { cacheToken: true })
  const bucket = await client.bucket(name).create()
  const results = {}
  for (const [step, run] of Object.entries(STEPS)) {
    results[step] = await run(bucket, client, name, front).catch(
      (error) => `${error}\n${error?.stack}`,
    )
  }
  return results
}

async function messagesOf(batches) {
  const all = []
  for await (const { messages } of batches) all.push(...messages)
  return all
}

const STEPS = {
  async changes(bucket) {
    for await (const { streams } of bucket.changes()) {
      if (streams.length > 0) return streams.map(({ id }) => id)
      await bucket.stream("a").create()
    }
  },

  async followers(bucket) {
    const stream = bucket.stream("a")
    const followers = [stream.follow(), stream.follow()]
    await Promise.all(followers.map((batches) => batches.next()))
    const reads = followers.map(messagesOf)
    await Promise.all([1, 2, 3].map((number) => stream.append([number])))
    await stream.close("ü😀")
    return (await Promise.all(reads)).map((messages) => messages.sort())
  },

  async bytes(bucket) {
    const stream = await bucket.stream("bytes", BINARY).create()
    for await (const { messages } of stream.follow()) {
      if (messages.length > 0) return [...messages[0]]
      await stream.append([new Uint8Array([0, 255])])
    }
  },

  async projection(bucket) {
    await (await bucket.stream("order-1").create()).append(["early"])
    for await (const { id, messages } of bucket.follow({ prefix: "order-" })) {
      if (id === "order-2") return messages[0]
      await (await bucket.stream("order-2").create()).append(["late"])
    }
  },

  async bootstrap(bucket) {
    const stream = await bucket.stream("sum").create()
    const offset = await stream.append([1, 2])
    await stream.publishSnapshot(offset, 3)
    await stream.retain(offset)
    await stream.append([4])
    const parts = []
    for await (const { snapshot, messages } of stream.bootstrap()) {
      if (snapshot) parts.push(new TextDecoder().decode(snapshot))
      parts.push(...messages)
    }
    return parts
  },

  async update(bucket) {
    const fold = (sum, amount) => sum + amount
    const definition = { name: "sum", version: 1, initial: 0, fold, migrate: { 0: Number } }
    return (
      await bucket
        .stream("sum")
        .state(definition)
        .update((sum) => [sum])
    ).events
  },

  refusal: (bucket) =>
    bucket
      .stream("sum")
      .append([0], { expectOffset: "-1" })
      .catch(({ code }) => code),

  async request(bucket, client, name) {
    await bucket.stream("user").create({ attrs: { name: "Zoë" } })
    return (await client.request(`/${name}/user/attrs`)).json()
  },

  async intermediaries(bucket, _client, name, front) {
    const stream = await bucket.stream("moved").create()
    const codes = []
    for (const status of [200, 301, 303, 307, 308]) {
      const moved = new Headwater(`${front}/${status}`).bucket(name).stream("moved")
      await moved.append([status]).catch(({ code }) => codes.push(code))
    }
    return [codes, await messagesOf(stream.read())]
  },

  async cancellation(bucket) {
    const stop = new AbortController()
    const { signal } = stop
    const following = messagesOf(bucket.stream("user").follow({ signal }))
    const head = bucket.stream("user").head({ signal })
    stop.abort()
    const [name] = await Promise.all([head.catch((error) => error.name), following])
    return name
  },

  async answer(bucket) {
    const stream = await bucket.stream("answer").create()
    const [outcome, events] = await Promise.all([
      writeAnswer(stream, ["Hel", "lo"]),
      messagesOf(stream.follow()),
    ])
    return [outcome, events.map(({ text = "" }) => text).join("")]
  },

  async document(bucket) {
    const stream = await bucket.stream("document", BINARY).create()
    const [mine, theirs] = [new Doc(), new Doc()]
    const logs = [mine, theirs].map((doc) => syncYDoc(doc, stream))
    const received = new Promise((resolve) => theirs.getText().observe(resolve))
    mine.getText().insert(0, "typed")
    await received
    await Promise.all(logs.map((log) => log.close()))
    return theirs.getText().toString()
  },
}
