// The backend decides who is in which channel. No message passes through it.

import { randomUUID } from "node:crypto"
import { serve } from "@hono/node-server"
import { serveStatic } from "@hono/node-server/serve-static"
import { Headwater } from "headwater-client"
import { Hono } from "hono"
import { bodyLimit } from "hono/body-limit"
import { csrf } from "hono/csrf"
import { HTTPException } from "hono/http-exception"
import { writeScopes } from "./scopes"
import { type SignedIn, signIn, users } from "./sign-in"
import { sharesOf, type TeamEvent, team } from "./team"

const { STREAM_URL = "http://127.0.0.1:4441", STREAM_KEY, PORT = "3003" } = process.env
const bucket = new Headwater(STREAM_URL, STREAM_KEY).bucket("team")

/** Stands in for your database. */
const database = bucket.stream<TeamEvent>("members").state(team, { create: true, snapshots: true })

const loadShares = async (user: string) => sharesOf((await database.load()).state, user)
const share = (users: string[]) =>
  Promise.all([...new Set(users)].map((user) => writeScopes(bucket, user, loadShares)))

const app = new Hono<SignedIn>().use(csrf()).route("/", signIn)

app.get("/session", (context) => context.json({ server: STREAM_URL, user: context.var.user }))

app.post("/channels", bodyLimit({ maxSize: 100 }), async (context) => {
  const name = (await context.req.text()).trim()
  if (!name) return context.text("A channel needs a name.", 400)
  // Only this id goes into scopes. A name could be `*`, or be used again.
  const id = randomUUID()
  const owner = context.var.user
  await bucket.stream(`channel.${id}`).create()
  await database.update(() => [{ type: "created", id, name, owner }])
  await share([owner])
  return context.text(id, 201)
})

app.on(["PUT", "DELETE"], "/channels/:id/members/:user", async (context) => {
  const { id, user } = context.req.param()
  const type = context.req.method === "PUT" ? "added" : "removed"
  const { state } = await database.update((team) => {
    if (team[id]?.owner !== context.var.user) throw refusal("Only the owner changes the members.")
    if (user === context.var.user) throw refusal("The owner stays in the channel.")
    if (!users.includes(user)) throw refusal(`Nobody is called ${user}.`)
    return [{ type, id, user }]
  })
  // The other members only get the new list of members.
  await share([user, ...(state[id]?.members ?? [])])
  return context.body(null, 204)
})

const refusal = (message: string) => new HTTPException(403, { message })

app.use(serveStatic({ root: `${import.meta.dirname}/channels` }))

// A crash can have come between a change of the database and its scopes.
await share(users).catch(console.error)

serve({ fetch: app.fetch, hostname: "127.0.0.1", port: Number(PORT) }, ({ port }) =>
  console.log(`running on http://127.0.0.1:${port}`),
)
