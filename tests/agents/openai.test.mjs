// Runs the guide's recipe for the OpenAI Agents SDK. Needs ./install and HEADWATER_BINARY.

import assert from "node:assert/strict"
import { text } from "node:stream/consumers"
import { test } from "node:test"
import { until } from "../support/server.mjs"
import { hasFile, python, runs } from "./support.mjs"

test("a stop cancels a tool of the OpenAI Agents SDK, and the session goes on", async () => {
  const printed = text(python("openai_worker").stdout)
  await until(() => hasFile("sdk.started"))
  await runs.stop("sdk")
  assert.equal(await printed, "stopped\ntool cancelled: True\ncomplete\n")
  const items = []
  for await (const item of (await runs.newest("sdk")).follow()) items.push(item)
  assert.equal(items[0].event.response.output[0].content[0].text, "Hello.")
  assert.doesNotMatch(JSON.stringify(items), /secret/)
})
