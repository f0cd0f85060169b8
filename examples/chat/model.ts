// A stand-in for a language model: it reasons, calls a tool, and sends a fixed text.

import { existsSync } from "node:fs"
import { setTimeout as sleep } from "node:timers/promises"
import { type LanguageModel, simulateReadableStream } from "ai"
import { MockLanguageModelV3 } from "ai/test"

type Result = Awaited<ReturnType<MockLanguageModelV3["doStream"]>>
type Part = Result["stream"] extends ReadableStream<infer P> ? P : never

const usage = {
  inputTokens: { total: 0, noCache: 0, cacheRead: 0, cacheWrite: 0 },
  outputTokens: { total: 0, text: 0, reasoning: 0 },
}

function countWords(question: string): Part[] {
  const input = JSON.stringify({ text: question })
  return [
    { type: "reasoning-start", id: "plan" },
    { type: "reasoning-delta", id: "plan", delta: "I count the words first." },
    { type: "reasoning-end", id: "plan" },
    { type: "tool-call", toolCallId: crypto.randomUUID(), toolName: "countWords", input },
    { type: "finish", finishReason: { unified: "tool-calls", raw: undefined }, usage },
  ]
}

function answer(question: string): Part[] {
  const text = `You asked “${question}”. Each word is on disk before you see it. Reload the page,
    open a second tab, or kill the server and start it again: the answer continues.`
  return [
    { type: "text-start", id: "text" },
    ...text
      .split(/\s+/)
      .map((word): Part => ({ type: "text-delta", id: "text", delta: `${word} ` })),
    { type: "text-end", id: "text" },
    { type: "finish", finishReason: { unified: "stop", raw: undefined }, usage },
  ]
}

/** An answer does not end while the file `$HOLD_FILE` exists. The tests use this. */
async function holdEnd(part: Part, output: TransformStreamDefaultController<Part>) {
  while (part.type === "text-end" && existsSync(process.env.HOLD_FILE ?? "")) await sleep(100)
  output.enqueue(part)
}

/** Replace it by the model of a provider. */
export const model: LanguageModel = new MockLanguageModelV3({
  async doStream({ prompt, tools }) {
    const parts = prompt.findLast((message) => message.role === "user")?.content ?? []
    const question = parts.map((part) => (part.type === "text" ? part.text : "")).join("")
    const usesTool = tools?.length && prompt.at(-1)?.role !== "tool"
    const chunks = usesTool ? countWords(question) : answer(question)
    const stream = simulateReadableStream({ chunks, chunkDelayInMs: 100 })
    return { stream: stream.pipeThrough(new TransformStream({ transform: holdEnd })) }
  },
})
