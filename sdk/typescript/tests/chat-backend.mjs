// A backend with `ChatStore` and a mock model whose parts the test sends.

import { buffer } from "node:stream/consumers"
import { convertToModelMessages, stepCountIs, streamText, tool } from "ai"
import { MockLanguageModelV3 } from "ai/test"
import { ChatStore } from "headwater-client/ai"
import { z } from "zod"
import { listen } from "../../scenarios/tests/proxy.mjs"
import { until } from "./support.mjs"

const USAGE = { inputTokens: { total: 1 }, outputTokens: { total: 1 } }
const inputSchema = z.object({ city: z.string() })
const tools = {
  weather: tool({ inputSchema, execute: async ({ city }) => `sun in ${city}` }),
  confirm: tool({ inputSchema }),
  pay: tool({ inputSchema, needsApproval: true, execute: async () => "paid" }),
}

/** One call of the model. */
function newCall({ prompt, abortSignal }) {
  let controller
  const stream = new ReadableStream({
    start(given) {
      controller = given
    },
  })
  const send = (...parts) => abortSignal.aborted || parts.map((part) => controller.enqueue(part))
  let hasText = false
  return {
    stream,
    prompt,
    abortSignal,
    fail: (error) => controller.error(error),
    say(delta) {
      if (!hasText) send({ type: "text-start", id: "t" })
      hasText = true
      send({ type: "text-delta", id: "t", delta })
    },
    think: (delta) =>
      send(
        ...["start", "delta", "end"].map((step) => ({ type: `reasoning-${step}`, id: "r", delta })),
      ),
    call: (toolName, toolCallId = toolName) =>
      send({ type: "tool-call", toolCallId, toolName, input: '{"city":"Oslo"}' }),
    use(toolName) {
      this.call(toolName)
      this.finish("tool-calls")
    },
    finish(unified = "stop") {
      if (hasText) send({ type: "text-end", id: "t" })
      send({ type: "finish", finishReason: { unified }, usage: USAGE })
      controller.close()
    },
  }
}

export async function startBackend(t, bucket) {
  const [calls, errors, writings] = [[], [], []]
  const model = new MockLanguageModelV3({
    async doStream(options) {
      calls.push(newCall(options))
      return calls.at(-1)
    },
  })
  const store = new ChatStore(bucket, {
    authorize: () => true,
    onError: (error) => errors.push(error),
    waitUntil: (writing) => writings.push(writing),
  })
  // A writer retries without a limit, so it has to end before the server does.
  t.after(() => Promise.all(writings))
  const backend = { store, errors, waitingCalls: calls, requests: [], intercept: () => undefined }

  async function route(request) {
    if (request.method !== "POST") return store.handle(request)
    const { id, messages } = await request.json()
    return store.respond(
      id,
      messages,
      async (abortSignal) => {
        const prompt = await convertToModelMessages(messages, { ignoreIncompleteToolCalls: true })
        const options = {
          model,
          prompt,
          tools,
          abortSignal,
          stopWhen: stepCountIs(5),
          onError() {},
        }
        return streamText(options).toUIMessageStream()
      },
      request,
    )
  }

  const origin = await listen(t, async (incoming, outgoing) => {
    const { method, url, headers } = incoming
    const body = /^P/.test(method) ? await buffer(incoming) : undefined
    const request = new Request(`http://backend${url}`, { method, headers, body })
    backend.requests.push(request)
    const response =
      (await backend.intercept(request)) ??
      (await route(request).catch(() => new Response(null, { status: 500 })))
    outgoing.writeHead(response.status, [...response.headers].flat()).end(await response.text())
  })
  return Object.assign(backend, {
    api: `${origin}/api/chat`,
    /** Waits for the next call of the model. */
    call: () => until(() => calls.length > 0).then(() => calls.shift()),
  })
}

/** Each message as its parts, such as `Hi` or `reasoning:hm|tool-weather:sun in Oslo|Sunny`. */
export function shown(messages) {
  const show = ({ type, text, output, state }) =>
    type === "text" ? text : `${type}:${text ?? output ?? state}`
  return messages.map(({ parts }) =>
    parts
      .filter(({ type }) => type !== "step-start")
      .map(show)
      .join("|"),
  )
}
