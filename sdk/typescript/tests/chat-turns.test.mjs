// What a request does to the stored chat. The Python package runs the same examples.

import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { test } from "node:test"
import { apply } from "../dist/ai/changes.js"
import { toTurn } from "../dist/ai/turn.js"

const { examples } = JSON.parse(readFileSync(new URL("chat-turns.json", import.meta.url)))
const words = (line = "") => line.split(" ").filter(Boolean)

function toMessage(word) {
  const [, id, text = id, isStreaming, answerState] = /^(\w+)(?:=(\w+))?(…)?(?:!(\w+))?$/.exec(word)
  const parts = [{ type: "text", text, state: isStreaming ? "streaming" : "done" }]
  const role = id.startsWith("q") ? "user" : "assistant"
  return { id, role, parts, ...(answerState && { metadata: { answerState } }) }
}

function toChange(word) {
  const [written, before] = word.slice(1).split("<")
  const message = toMessage(written)
  const { id, parts } = message
  if (word[0] === "-") return { type: "remove", id }
  if (word[0] === "~") return { type: "update", id, members: { parts } }
  return { type: "insert", id, message, before }
}

for (const example of examples) {
  test(example.name, () => {
    const original = words(example.stored).map(toMessage)
    const changes = words(example.changes).map(toChange)
    const state = example.state ?? "complete"
    const stored = { original, changes, messages: apply(original, changes), state }
    const expected = example.turn && {
      messages: words(example.turn).map(toMessage),
      changes: words(example.carried).map(toChange),
      hides: example.hides,
    }
    const sent = words(example.sent).map(toMessage)
    const turn = toTurn(sent, stored, example.announced, example.wasNew)
    assert.deepEqual(turn ?? null, expected)
  })
}
