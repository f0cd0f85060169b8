// The backend renders the page, and decides each command. Only its key can write.

import { serve } from "@hono/node-server"
import { serveStatic } from "@hono/node-server/serve-static"
import { Headwater } from "headwater-client"
import { Hono } from "hono"
import { bodyLimit } from "hono/body-limit"
import { html, raw } from "hono/html"
import { HTTPException } from "hono/http-exception"
import { renderToString } from "react-dom/server"
import { z } from "zod"
import { App, BOARDS, type Start } from "./app"
import { board, COLUMNS, isFull } from "./board"

const { STREAM_URL = "http://127.0.0.1:4439", STREAM_KEY, READ_KEY, PORT = "3001" } = process.env
const headwater = new Headwater(STREAM_URL, STREAM_KEY)
const boards = headwater.bucket("boards").states(board, { create: true, snapshotEvery: 100 })

const Command = z.object({
  key: z.string().min(1).max(100),
  event: z.union([
    z.object({ type: z.enum(["added", "renamed"]), id: z.uuid(), title: z.string().max(200) }),
    z.object({ type: z.literal("moved"), id: z.uuid(), to: z.enum(COLUMNS) }),
  ]),
})

/** `READ_KEY` stands in for the JWT of a user who has signed in. */
const render = (start: Start) => html`<!doctype html>
  <html lang="en">
  <meta charset="utf-8">
  <meta name="viewport" content="width=device-width, initial-scale=1">
  <title>Board · Headwater</title>
  <link rel="stylesheet" href="/style.css">
  <script type="module" src="/page.js"></script>
  <div id="root" data-page="${JSON.stringify({ server: STREAM_URL, token: READ_KEY, start })}"
    >${raw(renderToString(<App headwater={headwater} start={start} />))}</div>
  </html>`

const app = new Hono()

app.get("/", (context) => context.redirect(`/boards/${BOARDS[0]}`))

// An application checks here whether the user may open the board.
app.use("/boards/:id", async (context, next) =>
  BOARDS.includes(context.req.param("id")) ? next() : context.notFound(),
)

app.get("/boards/:id", async (context) => {
  const id = context.req.param("id")
  const loading = boards(id).load({ signal: AbortSignal.timeout(5000) })
  return context.html(render({ id, preloaded: await loading.catch(() => undefined) }))
})

app.post("/boards/:id", bodyLimit({ maxSize: 4096 }), async (context) => {
  const { data } = Command.safeParse(await context.req.json().catch(() => undefined))
  if (!data) return context.text("The command is not valid.", 400)
  const { event, key } = data
  const { offset, incarnation } = await boards(context.req.param("id")).update(
    (cards) => {
      if (event.type === "moved" && isFull(cards, event.to)) {
        throw new HTTPException(409, { message: `The column “${event.to}” is full.` })
      }
      return [event]
    },
    { key },
  )
  return context.json({ offset, incarnation })
})

app.use(serveStatic({ root: `${import.meta.dirname}/board` }))

serve({ fetch: app.fetch, hostname: "127.0.0.1", port: Number(PORT) }, ({ port }) =>
  console.log(`running on http://127.0.0.1:${port}`),
)
