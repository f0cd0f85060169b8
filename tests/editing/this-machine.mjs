// For a script behind a proxy: `fetch` finds each host on this machine, whatever its name, and
// accepts any certificate. The script fails if it takes too long.

import { lookup } from "node:dns"
import { Agent, fetch as fetchByAgent } from "undici"

const LIMIT_MS = 300_000

setTimeout(() => {
  console.error(`not finished after ${LIMIT_MS} ms`)
  process.exit(1)
}, LIMIT_MS).unref()

const here = (_name, options, done) => lookup("127.0.0.1", options, done)
const dispatcher = new Agent({ connect: { lookup: here, rejectUnauthorized: false } })
globalThis.fetch = (input, options) => fetchByAgent(input, { ...options, dispatcher })
globalThis.Response = (await fetch("data:,")).constructor
