// Measures processor time, so `./test processor_time` runs it without other load.

import assert from "node:assert/strict"
import { test } from "node:test"
import { PARTS, QUESTION, storeOldChat } from "./chat-chunks.mjs"
import { range, setUp } from "./support.mjs"

const { client } = await setUp()

test("the time of a load is linear in the number of chunks, for each kind of part", async () => {
  async function microseconds(chunks) {
    const load = await storeOldChat(client, [QUESTION], chunks)
    const before = process.cpuUsage()
    await load()
    return process.cpuUsage(before).user
  }
  for (const [kind, part] of Object.entries(PARTS)) {
    const shapes = {
      long: (count) => part("a", 4 * count),
      many: (count) => range(count).flatMap((n) => part(`${n}`, 1)),
    }
    for (const [shape, chunks] of Object.entries(shapes)) {
      const [small, large] = [await microseconds(chunks(125)), await microseconds(chunks(1000))]
      // The factor is 8, or 64 if the time is quadratic. Collections of garbage add noise.
      assert.ok(large < 24 * small + 200_000, `${shape} ${kind}: ${small} and ${large} µs`)
    }
  }
})
