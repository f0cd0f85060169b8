// `node silence.mjs URL STREAM` opens several connections, and appends when it gets a line.

import process from "node:process"
import { Headwater } from "headwater-client"

const [url, path] = process.argv.slice(2)
let retries = 0
const stream = await new Headwater(url, null, { onRetry: () => retries++ }).stream(path).create()
await Promise.all([1, 2, 3, 4].map(() => stream.head()))
console.log("connected")
await new Promise((resolve) => process.stdin.once("data", resolve))
retries = 0
// The later requests have to avoid the silent connections too.
for (const message of [1, 2]) await stream.append([message])
const { value } = await stream.read().next()
console.log(`stored ${value.messages}, retries: ${retries}`)
