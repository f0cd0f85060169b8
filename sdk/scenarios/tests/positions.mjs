// Readers whose position the stream does not have: it is discarded, or beyond the end.

import assert from "node:assert/strict"
import { until } from "./context.mjs"

const BEYOND = "1000".padStart(20, "0")

/** A stream whose first messages a rule has discarded. */
async function trimmed({ stream, append, direct }, name) {
  const path = await stream(name, { "stream-retention": "max-messages=2" })
  await append(path, 1, 2, 3, 4)
  await until(async () => (await direct("GET", `${path}/info`)).body.retained_offset > 0)
  return path
}

export default {
  async "a bootstrap fails at a gap, unless it skips gaps"(context) {
    const [call, path] = [await context.client(), await trimmed(context)]
    await assert.rejects(call("bootstrap", { path }), { code: "OFFSET_TRIMMED" })
    assert.equal(await call("bootstrap", { path, skip_gaps: true }), null)
    assert.deepEqual((await call("read", { path, offset: "oldest" })).messages, [3, 4])
  },

  async "the error of a projection names its stream and offset"(context) {
    await trimmed(context, "order-17")
    const projection = (await context.client())("project", { bucket: context.bucket })
    await assert.rejects(projection, { code: "OFFSET_TRIMMED", detail: /order-17/ })
    await assert.rejects(projection, { detail: /offset 0{20}/ })
  },

  async "an offset beyond the end is that of another stream"({ client, stream, append }) {
    const [call, path] = [await client(), await stream()]
    const tail = (await append(path, 1)).headers.get("stream-next-offset")
    for (const op of ["read", "follow"]) {
      await assert.rejects(call(op, { path, offset: BEYOND }), { code: "STREAM_REPLACED" }, op)
    }
    assert.deepEqual((await call("read", { path, offset: tail })).messages, [])
  },
}
