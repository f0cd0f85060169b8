// A client package in a process that tests can kill. Each request and each reply is a line of JSON.
//
// A request has `op` and the `version` of the state. `update` also has `key` and `booking`, and
// uses a kept handle that publishes snapshots. `load` and `follow` use a new handle that does not.
// `count` loads the second state, with a new handle that would publish snapshots.
// `transfer` has `key`, two `paths` and their `bookings`, and uses kept handles like `update`.
// The reply is the result, the list of a follower's results, or `error` and `code`.

import assert from "node:assert/strict"
import { spawn } from "node:child_process"
import { createInterface } from "node:readline"

const PROGRAMS = process.env.TEST_PROGRAMS ?? `${process.env.CARGO_TARGET_DIR ?? "target"}/debug`
const PYTHON = ["sdk/python/.venv/bin/python", "tests/state/driver.py"]
const DRIVERS = {
  typescript: [process.env.PACKAGE_NODE ?? "node", "tests/state/driver.mjs"],
  python: [...PYTHON, "blocking"],
  "python-async": [...PYTHON, "async"],
  rust: [`${PROGRAMS}/examples/state-driver`],
}

/** One client of each kind for the stream at `path`, until the test ends. */
export function startClients(t, url, path) {
  const clients = Object.keys(DRIVERS).map((name) => new Client(name, [url, path]))
  t.after(() => {
    for (const client of clients) client.stop()
  })
  return clients
}

class Client {
  #command
  #process
  #isStopped = false

  constructor(name, args) {
    this.name = name
    this.#command = [...DRIVERS[name], ...args]
    this.#start()
  }

  /** Takes one request at a time. After a crash, the next process gets it again. */
  async call(request) {
    const { child, replies } = this.#process
    child.stdin.write(`${JSON.stringify(request)}\n`)
    const { value, done } = await replies.next()
    if (child !== this.#process.child) return this.call(request)
    assert.ok(!done, `the driver of ${this.name} has ended`)
    return JSON.parse(value)
  }

  /** `kill -9`, then a start. */
  crash() {
    this.#process.child.kill("SIGKILL")
    if (!this.#isStopped) this.#start()
  }

  stop() {
    this.#isStopped = true
    this.crash()
  }

  #start() {
    const [program, ...args] = this.#command
    const child = spawn(program, args, { stdio: ["pipe", "pipe", "inherit"] })
    // `call` reports a process that has ended.
    child.stdin.on("error", () => {})
    const replies = createInterface({ input: child.stdout })[Symbol.asyncIterator]()
    this.#process = { child, replies }
  }
}
