// Clients that know nothing of retention start on a trimmed log with `offset=oldest`.

import assert from "node:assert/strict"
import { stream } from "@durable-streams/client"
import { EventSource } from "undici"
import { until } from "../support/server.mjs"

export async function startAtOldest(bucketUrl) {
  const url = `${bucketUrl}/trimmed-${crypto.randomUUID()}`
  const headers = { "content-type": "application/json" }
  const rule = { "stream-retention": "max-messages=2" }
  await fetch(url, { method: "PUT", headers: { ...headers, ...rule }, body: "[1,2,3,4]" })
  await until(async () => (await fetch(url)).status === 410)
  assert.deepEqual(await (await stream({ url, offset: "oldest", live: false })).json(), [3, 4])

  const seen = { "long-poll": [], sse: [], EventSource: [] }
  const allHave = (count) => until(() => Object.values(seen).every(({ length }) => length >= count))
  const events = new EventSource(`${url}?offset=oldest&live=sse`)
  events.addEventListener("data", ({ data }) => seen.EventSource.push(...JSON.parse(data)))
  try {
    for (const live of ["long-poll", "sse"]) {
      const reader = await stream({ url, offset: "oldest", live })
      reader.subscribeJson(({ items }) => void seen[live].push(...items))
    }
    await allHave(2)
    await fetch(url, {
      method: "POST",
      headers: { ...headers, "stream-closed": "true" },
      body: "5",
    })
    await allHave(3)
  } finally {
    events.close()
  }
  for (const [name, messages] of Object.entries(seen)) assert.deepEqual(messages, [3, 4, 5], name)
  return "the official client in three modes, and EventSource"
}
