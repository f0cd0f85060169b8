// The backend has the API key. It decides who may use a chat, and runs the model.

import { createHash, randomUUID } from "node:crypto"
import { serve } from "@hono/node-server"
import { serveStatic } from "@hono/node-server/serve-static"
import { convertToModelMessages, stepCountIs, streamText, tool, type UIMessage } from "ai"
import { drainAnswers, Headwater } from "headwater-client"
import { ChatStore, repairMessages } from "headwater-client/ai"
import { type Context, Hono } from "hono"
import { bodyLimit } from "hono/body-limit"
import { getCookie, setCookie } from "hono/cookie"
import { parse } from "hono/utils/cookie"
import { z } from "zod"
import { model } from "./model"

const { STREAM_URL = "http://127.0.0.1:4438", STREAM_KEY, PORT = "3000" } = process.env
const bucket = new Headwater(STREAM_URL, STREAM_KEY).bucket("demo")
const chats = new ChatStore(bucket, { authorize, throttleData: true })
const conversationsOf = (user: string) => bucket.stream(`conversations-${user}`)

const countWords = tool({
  inputSchema: z.object({ text: z.string() }),
  execute: ({ text }) => text.trim().split(/\s+/).length,
})

/** A browser must not give the model a system message, or a file whose URL the backend fetches. */
const Part = z.looseObject({
  type: z.string().refine((type) => !type.endsWith("file")),
  text: z.string().optional(),
})
const Message = z.looseObject({
  id: z.string().max(100),
  role: z.enum(["user", "assistant"]),
  parts: z.array(Part),
})
const Question = z.object({
  id: z.string().regex(/^[\w-]{1,64}$/),
  messages: z.array(Message).min(1),
})

/** A stand-in for a login: each browser is a user, with a secret in a cookie. */
const userOf = (secret: string) => createHash("sha256").update(secret).digest("hex").slice(0, 24)

function signIn(context: Context): string {
  const secret = getCookie(context, "session") ?? randomUUID()
  setCookie(context, "session", secret, { httpOnly: true, sameSite: "Strict" })
  return userOf(secret)
}

function authorize(request: Request, chatId: string): boolean {
  const { session } = parse(request.headers.get("cookie") ?? "")
  return session !== undefined && chatId.startsWith(`${userOf(session)}-`)
}

/** The key makes a repeated first question add no second entry. */
async function addToList(user: string, id: string, [first]: UIMessage[]) {
  const title = first?.parts.find((part) => part.type === "text")?.text.slice(0, 100)
  const list = await conversationsOf(user).create({ inheritRule: false })
  await list.append([{ id, title }], { key: id })
}

const app = new Hono()

app.use("/api/chat", bodyLimit({ maxSize: 8 * 2 ** 20 }))

app.get("/api/token", async (context) => {
  const user = signIn(context)
  const { token } = await conversationsOf(user).link()
  return context.json({ user, server: STREAM_URL, token }, 200, { "cache-control": "no-store" })
})

app.post("/api/chat", async (context) => {
  const { data } = Question.safeParse(await context.req.json().catch(() => undefined))
  if (!data) return context.text("The question is not valid.", 400)
  const { id, messages } = data as { id: string; messages: UIMessage[] }
  // `respond` checks the request too, but the list is written before that.
  if (!authorize(context.req.raw, id)) return context.text("This is another user's chat.", 403)
  if (messages.length === 1) await addToList(signIn(context), id, messages)
  const prompt = await convertToModelMessages(repairMessages(messages))
  const options = { model, prompt, tools: { countWords }, stopWhen: stepCountIs(2) }
  const generate = (abortSignal: AbortSignal) =>
    streamText({ ...options, abortSignal }).toUIMessageStream()
  return chats.respond(id, messages, generate, context.req.raw)
})

app.on(["GET", "PATCH", "DELETE"], "/api/chat", (context) => chats.handle(context.req.raw))

app.use(serveStatic({ root: `${import.meta.dirname}/chat` }))

const server = serve({ fetch: app.fetch, hostname: "127.0.0.1", port: Number(PORT) }, ({ port }) =>
  console.log(`running on http://127.0.0.1:${port}`),
)

// A deploy lets the running requests and answers end.
process.once("SIGTERM", () => {
  server.close(() => drainAnswers(bucket).then(() => process.exit()))
})
