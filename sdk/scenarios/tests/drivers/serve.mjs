// The lines of a driver that runs on Node.js.

import { forEachJsonLine } from "../json-lines.mjs"

export const print = (line) => console.log(JSON.stringify(line))

/** Passes on each request, until the input ends. */
export const forEachRequest = (handle) => forEachJsonLine(process.stdin, handle)

/** For operations that end by themselves. `run` gets a request, and the one that made its client. */
export function serve(run) {
  const clients = new Map()
  return forEachRequest(async (request) => {
    const { id, op, client } = request
    if (op === "cancel") return
    if (op === "client") clients.set(client, request)
    try {
      const value = op === "client" ? null : await run(request, clients.get(client))
      print({ id, value: value ?? null })
    } catch (error) {
      print({ id, error: { detail: error.message } })
    }
  })
}
