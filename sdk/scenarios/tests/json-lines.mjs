import { once } from "node:events"

/**
 * Passes on the value of each line, until the input ends. The `readline` of Node 24 would also end
 * a line at U+2028 and U+2029, which JSON does not escape.
 */
export async function forEachJsonLine(input, handle) {
  let unfinished = ""
  input.setEncoding("utf8").on("data", (chunk) => {
    const lines = chunk.split("\n")
    lines[0] = unfinished + lines[0]
    unfinished = lines.pop()
    for (const line of lines) handle(JSON.parse(line))
  })
  await once(input, "end")
}
