// The scenario on each runtime.

import assert from "node:assert/strict"
import { execFile, spawn } from "node:child_process"
import { once } from "node:events"
import { writeFileSync } from "node:fs"
import { createServer } from "node:http"
import { join } from "node:path"
import { json } from "node:stream/consumers"
import { after, test } from "node:test"
import { promisify } from "node:util"
import { hang, openProxy, refuse } from "../../sdk/scenarios/tests/proxy.mjs"
import { startServer } from "../support/server.mjs"
import { EXPECTED } from "./scenario.mjs"
import { bundle, HERE, needs, temporaryFolder } from "./support.mjs"
import { startWorker } from "./workerd.mjs"

const HANG_MS = 120_000
// The packages `bun` and `deno` would need their install scripts.
const BUN_ARCH = process.arch === "arm64" ? "aarch64" : process.arch
const BUN = join(HERE, `node_modules/@oven/bun-linux-${BUN_ARCH}/bin/bun`)
const DENO = join(HERE, `node_modules/@deno/linux-${process.arch}-glibc/deno`)
const REACT_NATIVE = [process.execPath, "--import", "./react-native.mjs"]

const server = await startServer(process.env.HEADWATER_BINARY, ["dev"])
after(() => server.stop())

const front = await openProxy({ after }, server.url)
front.rule = ({ line }) => {
  const [, status, location] = /^POST \/(\d{3})(\/.*)/.exec(line) ?? []
  return status && refuse(Number(status), { location, "access-control-allow-origin": "*" })
}

async function output(t, [program, ...args]) {
  const quiet = { DENO_NO_UPDATE_CHECK: "1", DO_NOT_TRACK: "1" }
  const env = { ...process.env, ...quiet, HOME: temporaryFolder(t) }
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

/** The arguments for a new profile, with which the browser resolves no host names. */
const BROWSERS = {
  chromium: (profile) => [
    `--user-data-dir=${profile}`,
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    ...["--disable-background-networking", "--no-proxy-server", "--no-sandbox", "--disable-gpu"],
    // Keeps it running after the page has loaded.
    "--remote-debugging-port=0",
  ],
  "firefox-esr"(profile) {
    const settings = 'user_pref("network.dns.disabled", true); user_pref("network.proxy.type", 0);'
    writeFileSync(join(profile, "user.js"), settings)
    return ["--no-remote", "--profile", profile]
  },
}

/** Runs a module in a browser, and returns its constant `results`. */
async function resultsIn(t, name, source) {
  const script = await bundle(`${source}
    await fetch("/", { method: "POST", body: JSON.stringify(results) })`)
  const site = createServer(async (request, response) => {
    if (request.method === "POST") site.emit("results", await json(request))
    const isScript = request.url === "/main.js"
    response.setHeader("content-type", isScript ? "text/javascript" : "text/html")
    response.end(isScript ? script : '<script type="module" src="/main.js"></script>')
  })
  await once(site.listen(0, "127.0.0.1"), "listening")
  t.after(() => site.close().closeAllConnections())

  // Before the removal of the profile, and with all processes that write to it.
  t.after(() => process.kill(-browser.pid, "SIGKILL"))
  const profile = temporaryFolder(t)
  const args = ["--headless", ...BROWSERS[name](profile), `http://127.0.0.1:${site.address().port}`]
  const env = { ...process.env, HOME: profile, TMPDIR: profile }
  const browser = spawn(name, args, { env, stdio: "ignore", detached: true })
  return (await once(site, "results"))[0]
}

for (const name of Object.keys(BROWSERS)) {
  test(`the scenario runs on ${name}`, { ...needs(name), timeout: HANG_MS }, async (t) => {
    const source = `
      import { scenario } from "./scenario.mjs"
      const results = await scenario("${server.url}", "${name}", "${front.url}").catch(String)`
    assert.deepEqual(await resultsIn(t, name, source), EXPECTED)
  })
}

const IN_CHROMIUM = { ...needs("chromium"), timeout: HANG_MS }

test("Chromium shares appends, and does not wait for lost ones", IN_CHROMIUM, async (t) => {
  const proxy = await openProxy(t, server.url)
  proxy.always(/^POST \/demo\/lost/, hang)
  const source = `
    import { Headwater } from "headwater-client"
    const options = { fetch: (url, init) => fetch(url, init), timeoutMs: ${HANG_MS} }
    const bucket = new Headwater("${proxy.url}", null, options).bucket("demo")
    const stream = await bucket.stream("after-lost").create()
    for (let count = 0; count < 4; count++) {
      bucket.stream("lost").append([0])
      await new Promise((resolve) => setTimeout(resolve, 50))
    }
    const start = performance.now()
    for (let count = 0; count < 5; count++) await Promise.all([stream.append([1]), stream.append([2])])
    const results = performance.now() - start`
  const elapsedMs = await resultsIn(t, "chromium", source)
  t.diagnostic(`five rounds took ${Math.round(elapsedMs)} ms`)
  assert.equal(proxy.matching(/^POST \/-\/append/).length, 5)
  // The longest pause between two requests is 10 s.
  assert.ok(elapsedMs < 30_000)
})
