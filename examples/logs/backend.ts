// The backend lists a user's jobs, and hands out credentials. No output passes through it.

import { randomBytes } from "node:crypto"
import { serve } from "@hono/node-server"
import { serveStatic } from "@hono/node-server/serve-static"
import { Headwater, type StreamEntry } from "headwater-client"
import { Hono } from "hono"
import { basicAuth } from "hono/basic-auth"
import { bodyLimit } from "hono/body-limit"
import { HTTPException } from "hono/http-exception"
import { timingSafeEqual } from "hono/utils/buffer"

const { STREAM_URL = "http://127.0.0.1:4440", STREAM_KEY, USERS = "", PORT = "3002" } = process.env
const headwater = new Headwater(STREAM_URL, STREAM_KEY)
const logs = headwater.bucket("logs")

/** A runner's key ends after this time, and so does the storing of its output. */
const JOB_SECONDS = 24 * 3600
/** A download ends with its link. */
const LINK_SECONDS = 3600

/** Names become parts of streams' names and of scopes, where `.`, `*` and `:` have a meaning. */
const NAME = /^[\w-]{1,40}$/

/** Stands in for the sign-in of your application. */
const accounts = USERS.split(" ").filter((account) => NAME.test(account.split(":")[0] ?? ""))

async function verifyUser(user: string, password: string): Promise<boolean> {
  const account = accounts.find((account) => account.split(":")[0] === user)
  return account !== undefined && timingSafeEqual(account, `${user}:${password}`)
}

/** A job as the page lists it. */
export interface Job {
  id: string
  name: string
  status: string
}

/** The stream of a job. It begins with the user's name, so no id reaches another user's job. */
function logOf(user: string, id: string): string {
  if (!/^\d+-\w+\.[\w-]+$/.test(id)) throw new HTTPException(404)
  return `${user}.${id}`
}

function statusOf({ closed, attrs }: StreamEntry, hasLease: boolean): string {
  if (!closed) return hasLease ? "running" : "lost"
  // The runner sets the attributes, so they can be anything.
  return Number.isInteger(attrs?.exit_code) ? `exit ${attrs?.exit_code}` : "ended"
}

const app = new Hono<{ Variables: { user: string } }>()

app.use(basicAuth({ verifyUser, onAuthSuccess: (context, user) => context.set("user", user) }))

app.post("/jobs", bodyLimit({ maxSize: 1000 }), async (context) => {
  // A browser would add the user's password to the request of any site.
  if (context.req.header("origin")) return context.text("Only a runner starts jobs.", 403)
  const name = await context.req.text()
  if (!NAME.test(name)) return context.text("A name has up to 40 letters, digits, - and _.", 400)
  const id = `${Date.now()}-${randomBytes(4).toString("hex")}.${name}`
  const log = `logs/${logOf(context.var.user, id)}`
  const scopes = [`${log}:create,append`, `${log}.alive:create`]
  const { token } = await headwater.keys.create({ scopes, expiresInSeconds: JOB_SECONDS })
  // Whoever creates a stream chooses its retention rule, so the runner must not be the first.
  await headwater.stream(`/${log}`, { contentType: "text/plain; charset=utf-8" }).create()
  return context.text(`${STREAM_URL} ${log} ${token}`)
})

app.get("/jobs", async (context) => {
  const prefix = `${context.var.user}.`
  const streams = new Map<string, StreamEntry>()
  for await (const stream of logs.list({ prefix, attrs: true })) streams.set(stream.id, stream)
  const jobs: Job[] = []
  for (const stream of streams.values()) {
    const [, start, name, lease] = stream.id.split(".")
    if (!name || lease) continue
    const status = statusOf(stream, streams.has(`${stream.id}.alive`))
    jobs.push({ id: `${start}.${name}`, name, status })
  }
  return context.json(jobs.reverse())
})

const linkTo = (log: string) => logs.stream(log).link({ expiresInSeconds: LINK_SECONDS })

app.get("/jobs/:id/link", async (context) => {
  const log = logOf(context.var.user, context.req.param("id"))
  const { token } = await linkTo(log)
  return context.json({ server: STREAM_URL, path: `/logs/${log}`, token })
})

app.get("/jobs/:id/download", async (context) => {
  const { url } = await linkTo(logOf(context.var.user, context.req.param("id")))
  return context.redirect(url.replace("?", "/download?"))
})

app.use(serveStatic({ root: `${import.meta.dirname}/logs` }))

serve({ fetch: app.fetch, hostname: "127.0.0.1", port: Number(PORT) }, ({ port }) =>
  console.log(`running on http://127.0.0.1:${port}`),
)
