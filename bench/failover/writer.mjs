// usage: node writer.mjs CHECKOUT URL STREAM
// Appends each line of its input, which is a number, with the TypeScript package.

import { createInterface } from "node:readline"

const [checkout = "", url = "", name = ""] = process.argv.slice(2)
const { Headwater } = await import(`${checkout}/sdk/typescript/dist/index.js`)

const stream = new Headwater(url).bucket("demo").stream(name)
for await (const line of createInterface({ input: process.stdin })) {
  await stream.append([Number(line)])
}
