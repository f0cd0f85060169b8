// A worker of test_sessions.py, which describes it. usage: worker.mjs URL NAME FREEZE_FILE

import { existsSync, unlinkSync } from "node:fs"
import { setTimeout } from "node:timers/promises"
import { Headwater } from "../../sdk/typescript/dist/index.js"

const [url, worker, freezeFile] = process.argv.slice(2)
const bucket = new Headwater(url).bucket("demo")
const SESSION = {
  name: "session",
  version: 1,
  initial: { left: 0, lease: null },
  fold: (state, event) => ({ left: event.steps ?? state.left - 1, lease: event.lease ?? null }),
  attrs: ({ left, lease }) => ({ status: left > 0 ? "running" : "done", left, lease }),
}

async function run({ id, lease }) {
  const name = id.replace("inbox.", "session.")
  const session = bucket.withLease(lease).stream(name).state(SESSION)
  let { state } = await session.load()
  while (state.left > 0) {
    await setTimeout(20)
    const event = { step: state.left, lease, worker }
    const freezes = state.lease === lease && existsSync(freezeFile)
    if (freezes) {
      unlinkSync(freezeFile)
      console.log(JSON.stringify({ name, lease }))
      process.kill(process.pid, "SIGSTOP")
    }
    let outcome = "stored"
    try {
      state = (await session.update(() => [event])).state
    } catch (error) {
      outcome = error.code
      throw error
    } finally {
      if (freezes) console.log(JSON.stringify({ outcome }))
    }
  }
}

await bucket.subscription("agents").work(run, { worker, concurrency: 10 })
