// A mock of the APIs of OpenAI and Anthropic, and the events of their responses.

import { once } from "node:events"
import { createServer } from "node:http"

const usage = { input_tokens: 1, output_tokens: 1 }
const response = { id: "resp_1", created_at: 1, model: "gpt-5", output: [] }
const LAST_EVENTS = ["response.completed", "response.incomplete", "message_stop"]

const item = (added, deltas, done) => [
  { type: "response.output_item.added", item: added },
  ...deltas.map((delta) => ({ ...delta, item_id: added.id, content_index: 0 })),
  { type: "response.output_item.done", item: { ...added, status: "completed", ...done } },
]

export const OPENAI = {
  reasoning: (id) => item({ type: "reasoning", id, summary: [] }, [], { encrypted_content: "x" }),
  text: (id, delta) =>
    item({ type: "message", id, content: [] }, [{ type: "response.output_text.delta", delta }]),
  search: (id) =>
    item({ type: "web_search_call", id, status: "in_progress" }, [], {
      action: { type: "search", query: "q" },
    }),
  call: (id, delta) =>
    item(
      { type: "function_call", id, call_id: "call", name: "order_status", arguments: "" },
      [{ type: "response.function_call_arguments.delta", delta }],
      { arguments: delta },
    ),
  textCall: (id, input) =>
    item({ type: "custom_tool_call", id, call_id: "call", name: "sql", input: "" }, [], { input }),
  end: (status = "completed") => [
    { type: `response.${status}`, response: { ...response, status, usage } },
  ],
  events: (items) => [
    { type: "response.created", response },
    ...items.flatMap((events, output_index) => events.map((it) => ({ ...it, output_index }))),
  ],
  /** One line for each item of a request. */
  outline: ({ input }) =>
    input.map(({ type, role, id, content, ...call }) =>
      line(role ?? type, id, content?.[0]?.text ?? content, call.arguments),
    ),
}

const block = (content_block, ...deltas) => [
  { type: "content_block_start", content_block },
  ...deltas.map((delta) => ({ type: "content_block_delta", delta })),
  { type: "content_block_stop" },
]

export const ANTHROPIC = {
  reasoning: (signature) =>
    block(
      { type: "thinking", thinking: "", signature: "" },
      { type: "thinking_delta", thinking: "hm" },
      { type: "signature_delta", signature },
    ),
  text: (text) => block({ type: "text", text: "" }, { type: "text_delta", text }),
  script: (id) =>
    block({ type: "server_tool_use", id, name: "code_execution", input: { code: "" } }),
  call: (partial_json) =>
    block(
      { type: "tool_use", id: "call", name: "order_status", input: {} },
      { type: "input_json_delta", partial_json },
    ),
  callBy: (tool_id) =>
    block({
      type: "tool_use",
      id: "call",
      name: "locate",
      input: {},
      caller: { type: "code_execution_20260120", tool_id },
    }),
  end: (stop_reason = "end_turn") => [
    { type: "message_delta", delta: { stop_reason }, usage },
    { type: "message_stop" },
  ],
  events: (blocks) => [
    {
      type: "message_start",
      message: { id: "1", role: "assistant", model: "claude-sonnet-4-5", usage },
    },
    ...blocks.flatMap((events, index) => events.map((it) => ({ ...it, index }))),
  ],
  outline: ({ messages }) =>
    messages.flatMap(({ role, content }) =>
      content.map(({ type, text, signature, input, caller }) =>
        line(
          text ? role : type,
          text,
          signature,
          type === "tool_use" && JSON.stringify(input),
          caller?.tool_id,
        ),
      ),
    ),
}

const line = (...words) => words.filter(Boolean).join(" ")

/** The events of an item or block that does not end. */
export const cut = (events) => events.slice(0, -1)

/** Each request gets the next of `responses`, which stays open unless it has an end. */
export async function startModelApi() {
  const api = { requests: [], responses: [] }
  const listener = createServer(async (request, reply) => {
    api.requests.push(JSON.parse(Buffer.concat(await request.toArray())))
    const events = api.responses.shift() ?? []
    reply.setHeader("content-type", "text/event-stream")
    for (const event of events)
      reply.write(`event: ${event.type}\ndata: ${JSON.stringify(event)}\n\n`)
    if (LAST_EVENTS.includes(events.at(-1)?.type)) reply.end()
  })
  await once(listener.listen(0, "127.0.0.1"), "listening")
  const url = `http://127.0.0.1:${listener.address().port}`
  return Object.assign(api, { url, close: () => listener.close().closeAllConnections() })
}
