// A server with --auth, and a seeded history of rows that readers have to follow.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { after } from "node:test"
import { isDeepStrictEqual } from "node:util"
import { drop, openProxy } from "../../sdk/scenarios/tests/proxy.mjs"
import { randomFrom } from "../support/random.mjs"
import { startServer, until } from "../support/server.mjs"
import { Headwater } from "./client.mjs"
import { openReader } from "./streamdb-reader.mjs"

export const { snapshotFetch, stateProtocolRows } = await import(
  "../../sdk/typescript/dist/durable-streams.js"
)

const SEED = Number(process.env.SEED ?? 1)

export async function startGuarded(flags = []) {
  process.env.HEADWATER_ROOT_KEY ??= randomUUID()
  const args = ["serve", "--auth", "--bucket", "demo", ...flags]
  const server = await startServer(process.env.HEADWATER_BINARY, args)
  after(() => server.stop())
  const root = new Headwater(server.url, process.env.HEADWATER_ROOT_KEY)
  const { token } = await root.keys.create({ scopes: ["/*:read", "demo:read"] })
  return { server, root, headers: { authorization: `Bearer ${token}` } }
}

export const change = (operation, key, value, type = "todo") => ({
  type,
  key,
  value,
  headers: { operation },
})

/** Publishes the rows at the tail, and discards all history. */
export async function trim(stream) {
  const { offset } = await stream.state(stateProtocolRows, { snapshotEvery: 1 }).load()
  await stream.retain(offset)
}

function changesFrom(random) {
  const pick = (items) => items[Math.floor(random() * items.length)]
  const operations = ["insert", "update", "update", "upsert", "delete", "delete"]
  return (count) =>
    Array.from({ length: count }, () => {
      const operation = pick(operations)
      const value = { [pick(["a", "b", "c"])]: pick([1, null, "zwölf\n🙂", { nested: [2] }]) }
      const key = `row-${Math.floor(random() * 12)}`
      return change(
        operation,
        key,
        operation === "delete" ? undefined : value,
        pick(["user", "todo"]),
      )
    })
}

/**
 * Compares readers with a StreamDB that replays an untrimmed twin of the stream. `open` returns a
 * reader with `snapshotFetch`. One of each mode is behind a proxy, which keeps it from reading.
 */
export async function followHistory(t, { server, root, headers }, path, open) {
  const changes = changesFrom(randomFrom(SEED))
  const stream = await root.stream(path).create()
  const twin = await root.stream(`${path}-twin`).create()
  const proxy = await openProxy(t, server.url)
  const readers = []
  t.after(() => Promise.all(readers.map((reader) => reader.close())))

  async function write(count) {
    const events = changes(count)
    await Promise.all([stream.append(events), twin.append(events)])
  }
  async function join(origin) {
    for (const live of ["sse", "long-poll"]) {
      readers.push(await open({ url: origin + path, headers, live }))
    }
  }
  async function compare(step) {
    const replay = await openReader({ url: twin.url, headers, live: false })
    const expected = replay.rows()
    replay.close()
    assert.ok(expected.length > 0)
    for (const [index, reader] of readers.entries()) {
      await until(async () => isDeepStrictEqual(await reader.rows(), expected)).catch(() => {})
      assert.deepEqual(await reader.rows(), expected, `seed ${SEED}, reader ${index}, ${step}`)
    }
  }
  async function whileCutOff(steps) {
    proxy.rule = () => drop
    proxy.disconnect()
    await steps()
    proxy.rule = () => undefined
  }

  await write(40)
  await join(proxy.url)
  await compare("without a snapshot")
  await trim(stream)
  await write(10)
  await join(server.url)
  await compare("after a snapshot")

  // More than three short connections in a row.
  const trims = 4
  for (let round = 0; round < trims; round++) {
    await whileCutOff(async () => {
      await write(15)
      await trim(stream)
      if (round % 2) await write(3)
    })
    await compare(`after trim ${round}`)
  }
  const bootstraps = proxy.matching(/^GET .*\/bootstrap/).length
  assert.ok(bootstraps >= 2 * (1 + trims), `${bootstraps} bootstraps`)

  await write(5)
  await compare("live")
  await whileCutOff(async () => {
    await server.crash()
    await write(15)
    await trim(stream)
  })
  await write(5)
  await compare("after kill -9")
}
