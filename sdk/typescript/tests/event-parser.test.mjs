import assert from "node:assert/strict"
import { test } from "node:test"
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
