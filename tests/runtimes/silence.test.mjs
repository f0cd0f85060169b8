// All open connections fall silent and new ones work, as behind a TCP load balancer whose node is
// lost. To test a newer Node.js, run this file with it.

import assert from "node:assert/strict"
import { spawn } from "node:child_process"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import { connect, createServer } from "node:net"
import { join } from "node:path"
import { after, describe, test } from "node:test"
import { start, until } from "../support/server.mjs"
import { BUN, DENO, environment, HERE, needs, temporaryFolder } from "./support.mjs"

const servers = {}
after(() => Promise.all(Object.values(servers).map((server) => server.stop())))
const home = temporaryFolder({ after })
const certificate = join(home, "data-tls/cert.pem")
servers.https = await start(process.env.HEADWATER_BINARY, ["dev", "--tls"], home)
servers.http = await start(process.env.HEADWATER_BINARY, ["dev"], temporaryFolder({ after }))

const preload = (code) => ["--import", `data:text/javascript,${encodeURIComponent(code)}`]
/** The lines that docs/reference/clients.md gives to the users of Node.js 26. */
const WITHOUT_HTTP2 = `
  import { Agent, setGlobalDispatcher } from "${import.meta.resolve("undici")}"
  setGlobalDispatcher(new Agent({ allowH2: false }))`
const speaksHttp2 = Number.parseInt(process.versions.node, 10) >= 26

const RUNTIMES = {
  "Node.js": [process.execPath],
  "Node.js with the manual's agent": [process.execPath, ...preload(WITHOUT_HTTP2)],
  Bun: [BUN, "--no-install"],
  Deno: [DENO, "run", "--no-lock", "--allow-net=127.0.0.1", "--allow-env"],
}

async function openBalancer(t, target) {
  const links = []
  const listener = createServer({ allowHalfOpen: true }, (near) => {
    const far = connect(Number(new URL(target).port), "127.0.0.1")
    const link = { isSilent: false }
    links.push(link)
    for (const [from, to] of [
      [near, far],
      [far, near],
    ]) {
      from.on("data", (bytes) => link.isSilent || to.write(bytes)).on("error", () => {})
      t.after(() => from.destroy())
    }
  })
  await once(listener.listen(0, "127.0.0.1"), "listening")
  t.after(() => listener.close())
  const url = Object.assign(new URL(target), { port: listener.address().port }).origin
  return { url, links }
}

describe("appends go on after their connections fall silent", { concurrency: true }, () => {
  for (const [name, [program, ...args]] of Object.entries(RUNTIMES)) {
    for (const [scheme, server] of Object.entries(servers)) {
      // The manual says that this needs the agent.
      if (name === "Node.js" && scheme === "https" && speaksHttp2) continue
      test(`${name}, ${scheme}`, needs(program), async (t) => {
        const { url, links } = await openBalancer(t, server.url)
        const env = { ...environment(t), NODE_EXTRA_CA_CERTS: certificate, DENO_CERT: certificate }
        const words = [...args, "silence.mjs", url, `demo/${randomUUID()}`]
        const child = spawn(program, words, { cwd: HERE, env, stdio: ["pipe", "pipe", "inherit"] })
        t.after(() => child.kill("SIGKILL"))
        let output = ""
        child.stdout.on("data", (text) => {
          output += text
        })
        await until(() => output.includes("connected"))
        for (const link of links) link.isSilent = true
        child.stdin.end("go\n")
        await until(() => output.includes("stored"))
        assert.match(output, /stored 1,2, retries: [01]$/m)
      })
    }
  }
})
