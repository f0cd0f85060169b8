// `deno test deno-resources.mjs -- URL` fails if a call leaves a response body or a timer open.

import { Headwater } from "headwater-client"

const bucket = new Headwater(Deno.args[0]).bucket("demo")
const SUM = { name: "sum", version: 1, initial: 0, fold: (sum, amount) => sum + amount }

const CALLS = {
  "the update of a handle": (stream) => stream.state(SUM).update(() => [1], { key: "once" }),
  load: (stream) => stream.state(SUM).load(),
  bootstrap: (stream) => Array.fromAsync(stream.bootstrap()),
  read: (stream) => Array.fromAsync(stream.read()),
  head: (stream) => stream.head(),
}

for (const [name, call] of Object.entries(CALLS)) {
  Deno.test(name, { sanitizeResources: true, sanitizeOps: true }, async () => {
    const stream = await bucket.stream(crypto.randomUUID()).create()
    await stream.append([1])
    await call(stream)
  })
}
