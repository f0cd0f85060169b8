// Replays recorded editing sessions through a server and compares what everyone ends up with.
//
//   node run.mjs (--binary PATH | --url URL)
//   node run.mjs --binary PATH --trace FILE.json.gz    only the replay under a rule, of this file

import { parseArgs } from "node:util"
import { ensureBucket, openServer } from "../support/server.mjs"
import { replayConcurrent } from "./concurrent.mjs"
import { startAtOldest } from "./oldest.mjs"
import { replayUnderRule } from "./retention.mjs"
import { replaySequential } from "./sequential.mjs"
import { loadTrace, readTrace } from "./trace.mjs"

const BUCKET = "editing"

const { values: options } = parseArgs({
  options: { url: { type: "string" }, binary: { type: "string" }, trace: { type: "string" } },
})
if (options.trace && !options.binary) throw new Error("--trace needs --binary")
const LIMIT_MS = 1_800_000
const guard = setTimeout(() => {
  console.error(`not finished after ${LIMIT_MS} ms`)
  process.exit(1)
}, LIMIT_MS).unref()

const server = await openServer(options)
const root = `${server.url}/${BUCKET}`
const ds = `${server.url}/ds/${BUCKET}`
await ensureBucket(root)

const onAnyServer = [
  ["one writer, retention moved by hand (root)", () => replaySequential(root, false)],
  ["one writer, publish discards history (/ds)", () => replaySequential(ds, true)],
  ["two concurrent writers (root)", () => replayConcurrent(root)],
  ["a trimmed log from offset=oldest", () => startAtOldest(root)],
]
const tests = options.trace ? [] : onAnyServer
if (options.binary) {
  const trace = options.trace ? readTrace(options.trace) : loadTrace("sveltecomponent")
  tests.push(["a rule, subscriptions and kills", () => replayUnderRule(options.binary, trace)])
}
let passed = 0
for (const [name, test] of tests) {
  guard.refresh()
  const start = performance.now()
  try {
    const facts = await test()
    passed++
    console.log(`ok      ${name}, ${seconds(start)} s: ${facts}`)
  } catch (error) {
    console.log(`FAILED  ${name}, ${seconds(start)} s`)
    console.log(error)
  }
}
await server.stop()
console.log(`editing: ${passed} passed, ${tests.length - passed} failed`)
process.exitCode = passed === tests.length ? 0 : 1

function seconds(start) {
  return ((performance.now() - start) / 1000).toFixed(1)
}
