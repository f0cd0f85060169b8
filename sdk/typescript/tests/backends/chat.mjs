// A backend for chat-seeded.test.mjs, like chat.py. The question says what the model does.

import { randomUUID } from "node:crypto"
import { createServer } from "node:http"
import { buffer } from "node:stream/consumers"
import { setTimeout as sleep } from "node:timers/promises"
import { drainAnswers, Headwater } from "headwater-client"
import { ChatStore } from "headwater-client/ai"

const bucket = new Headwater(process.argv[2]).bucket("demo")
const chats = new ChatStore(bucket, { authorize: () => true, onError() {} })

async function* model(last) {
  const text = last.role === "user" ? last.parts[0].text : "results"
  yield { type: "text-start", id: "0" }
  for (const word of [process.pid, "a", "b", "c", "."]) {
    if (word === "c" && text.startsWith("fail")) throw new Error("overloaded")
    yield await sleep(30, { type: "text-delta", id: "0", delta: `${word} ` })
  }
  yield { type: "text-end", id: "0" }
  // The AI SDK gives a result to the first message that has the id of its call.
  for (const toolCallId of text.startsWith("tools") ? [randomUUID(), randomUUID()] : []) {
    yield await sleep(30, { type: "tool-input-available", toolCallId, toolName: "pay", input: {} })
  }
}

async function route(request) {
  if (request.method !== "POST") return chats.handle(request)
  const { id, messages } = await request.json()
  return chats.respond(id, messages, () => model(messages.at(-1)), request)
}

// On a busy machine, the server would close an idle connection while a page reuses it.
const server = createServer({ keepAliveTimeout: 0 }, async (incoming, outgoing) => {
  const { method, url } = incoming
  const response = await buffer(incoming)
    .then((body) => route(new Request(`http://backend${url}`, { method, body: body[0] && body })))
    .catch((error) => new Response(`${error}`, { status: 500 }))
  outgoing.writeHead(response.status, [...response.headers].flat()).end(await response.text())
})
server.listen(0, "127.0.0.1", () => console.log(server.address().port))
process.once("SIGTERM", () => server.close(() => drainAnswers(bucket).then(() => process.exit())))
