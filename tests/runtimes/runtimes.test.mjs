// The scenario on each runtime other than a browser.

import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { after, test } from "node:test"
import { promisify } from "node:util"
import { startServer } from "../support/server.mjs"
import { EXPECTED } from "./scenario.mjs"
import { BUN, DENO, environment, HERE, needs, openFront } from "./support.mjs"
import { startWorker } from "./workerd.mjs"

const HANG_MS = 120_000
const REACT_NATIVE = [process.execPath, "--import", "./react-native.mjs"]

const server = await startServer(process.env.HEADWATER_BINARY, ["dev"])
after(() => server.stop())

const front = await openFront({ after }, server.url)

async function output(t, [program, ...args]) {
  const env = environment(t)
  return (await promisify(execFile)(program, args, { cwd: HERE, env, timeout: HANG_MS })).stdout
}

const PROCESSES = {
  "node-js": [process.execPath],
  "bun-js": [BUN, "--no-install"],
  deno: [DENO, "run", "--no-lock", "--allow-net=127.0.0.1", "--allow-env"],
  "react-native": REACT_NATIVE,
}

for (const [name, command] of Object.entries(PROCESSES)) {
  test(`the scenario runs on ${name}`, needs(command[0]), async (t) => {
    const results = await output(t, [...command, "main.mjs", server.url, name, front.url])
    assert.deepEqual(JSON.parse(results), EXPECTED)
  })
}

test("no call leaves a resource open in a test of Deno", needs(DENO), async (t) => {
  const flags = ["--no-lock", "--no-check", "--allow-net=127.0.0.1", "--allow-env"]
  const report = await output(t, [DENO, "test", ...flags, "deno-resources.mjs", "--", server.url])
  assert.match(report, /[1-9]\d* passed \| 0 failed/)
})

const WITHOUT_POLYFILL = {
  TextDecoder: "delete globalThis.TextDecoder",
  URL: "globalThis.URL = class extends URL { toString() { return this.href + '/' } }",
  "crypto.getRandomValues": "delete globalThis.crypto",
}

for (const [name, remove] of Object.entries(WITHOUT_POLYFILL)) {
  test(`on React Native, the error for a missing ${name} names it`, async (t) => {
    const program = `${remove}
      const { Headwater } = await import("headwater-client")
      await new Headwater("${server.url}").stream("/demo/a").append([1])`
    const running = output(t, [...REACT_NATIVE, "--input-type=module", "-e", program])
    await assert.rejects(running, new RegExp(`needs a standard ${name}: load a polyfill`))
  })
}

test("the scenario runs on workerd", { timeout: HANG_MS }, async (t) => {
  const source = `
    import { scenario } from "./scenario.mjs"
    export default {
      fetch: async (_, env) => Response.json(await scenario(env.STREAM_URL, "workerd", "${front.url}")),
    }`
  const response = await fetch(await startWorker(t, source, front))
  assert.deepEqual(await response.json(), EXPECTED)
})
