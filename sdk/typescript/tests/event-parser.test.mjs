import assert from "node:assert/strict"
import { test } from "node:test"
import { randomFrom } from "../../../tests/support/random.mjs"
import { EventParser } from "../dist/event-parser.js"

const LINES = [
  ...["\ufeffevent: control", "data: ü😀", "data:  indented", "data:", "id: 1", ""],
  ...[": a comment", "event: without data", ""],
  ...["data:a:\u2028b", "", ""],
  ...["data: not ended", ""],
]
const EVENTS = [
  { event: "control", data: "ü😀\n indented\n" },
  { event: "", data: "a:\u2028b" },
]

test("events are the same with each kind of line end, and in chunks of any size", () => {
  for (const end of ["\n", "\r\n", "\r"]) {
    const body = new TextEncoder().encode(LINES.join(end))
    for (let size = 1; size <= body.length; size++) {
      const [parser, events] = [new EventParser(), []]
      for (let start = 0; start < body.length; start += size) {
        events.push(...parser.feed(body.subarray(start, start + size)))
        events.push(...parser.feed(new Uint8Array()))
      }
      assert.deepEqual(events, EVENTS)
    }
  }
})

const PIECES = ["a", " ", ":", "data:", "event:", "ü", "😀", "\u2028", "\0", "\ufeff"]

test("random events survive random line ends, comments and chunks", () => {
  for (let seed = 0; seed < Number(process.env.SEEDS ?? 300); seed++) {
    const random = randomFrom(seed)
    const below = (limit) => Math.floor(random() * limit)
    const pick = (items) => items[below(items.length)]
    const some = (least, make) => Array.from({ length: least + below(5) }, make)
    const text = () => some(0, () => pick(PIECES)).join("")
    const sent = some(1, () => ({ event: text(), data: some(1, text).join("\n") }))
    const lines = sent.flatMap(({ event, data }) => [
      `event: ${event}`,
      ...data.split("\n").flatMap((line) => [`data: ${line}`, ...some(0, () => `:${text()}`)]),
      "",
    ])
    // Before an empty line that ends with LF, a CR would be the first half of a CRLF.
    const end = (next) => pick(next === "" ? ["\n", "\r\n"] : ["\n", "\r\n", "\r"])
    const body = new TextEncoder().encode(lines.map((it, n) => it + end(lines[n + 1])).join(""))
    const [parser, events] = [new EventParser(), []]
    for (let start = 0, size = 0; start < body.length; start += size) {
      size = below(pick([3, 40]))
      events.push(...parser.feed(body.subarray(start, start + size)))
    }
    assert.deepEqual(events, sent, `seed ${seed}`)
  }
})
