// A client package in another process. README.md describes the lines that the two exchange.

import { spawn } from "node:child_process"
import { once } from "node:events"
import { forEachJsonLine } from "./json-lines.mjs"

export function startDriver(command, variables) {
  const [program, ...args] = command.split(" ")
  const env = { ...process.env, ...variables }
  const child = spawn(program, args, { env, stdio: ["pipe", "pipe", "inherit"] })
  const exited = once(child, "exit")
  const running = new Map()
  let lastId = 0

  forEachJsonLine(child.stdout, ({ id, ...reply }) => {
    const { items, resolve, reject } = running.get(id)
    if ("item" in reply) return items.push(reply.item)
    running.delete(id)
    if (reply.error) reject(Object.assign(new Error(JSON.stringify(reply.error)), reply.error))
    else resolve(reply.value)
  })
  exited.then(([code]) => {
    for (const { reject } of running.values()) reject(new Error(`the driver exited with ${code}`))
  })

  const send = (request) => child.stdin.write(`${JSON.stringify(request)}\n`)

  /** The promise of the result, with the `items` so far, `isDone` and `cancel`. */
  function call(request) {
    const [id, items] = [++lastId, []]
    const result = new Promise((resolve, reject) => running.set(id, { items, resolve, reject }))
    const done = result.catch(() => {})
    send({ id, ...request })
    return Object.assign(result, {
      items,
      isDone: () => !running.has(id),
      cancel() {
        if (running.has(id)) send({ id: ++lastId, op: "cancel", target: id })
        return done
      },
    })
  }

  async function stop() {
    child.stdin.end()
    await exited
  }
  return { call, stop }
}
