// The backend decides who is in which channel. No message passes through it.

import { randomUUID } from "node:crypto"
import { serve } from "@hono/node-server"
import { serveStatic } from "@hono/node-server/serve-static"
import { Headwater, writeScopes } from "headwater-client"
import { Hono } from "hono"
import { bodyLimit } from "hono/body-limit"
import { csrf } from "hono/csrf"
import { HTTPException } from "hono/http-exception"
import { type SignedIn, signIn, users } from "./sign-in"
import { sharesOf, type TeamEvent, team } from "./team"

const { STREAM_URL = "http://127.0.0.1:4441", STREAM_KEY, PORT = "3003" } = process.env
const bucket = new Headwater(STREAM_URL, STREAM_KEY).bucket("team")

/** Stands in for your database. */
const database = bucket.stream<TeamEvent>("members").state(team, { create: true, snapshots: true })

const loadTeam = async () => (await database.load()).state

/** Call it after each change of the user's rights. */
const share = (user: string) =>
  writeScopes(bucket.stream(`scopes.${user}`), async () => sharesOf(await loadTeam(), user))

const app = new Hono<SignedIn>().use(csrf()).route("/", signIn)

app.get("/session", (context) => context.json({ server: STREAM_URL, user: context.var.user }))

app.post("/channels", bodyLimit({ maxSize: 100 }), async (context) => {
  const name = (await context.req.text()).trim()
  if (!name) return context.text("A channel needs a name.", 400)
  // Only this id goes into scopes. A name could be used again, and would admit former members.
  const id = randomUUID()
  const owner = context.var.user
  await bucket.stream(`channel.${id}`).create()
  await database.update(() => [{ type: "created", id, name, owner }])
  await share(owner)
  return context.text(id, 201)
})

app.get("/channels/:id/members", async (context) => {
  const members = (await loadTeam())[context.req.param("id")]?.members
  if (!members?.includes(context.var.user)) throw refusal("You are not in this channel.")
  return context.json(members)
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
  // The other members get an unchanged list, which makes their pages load the members again.
  await Promise.all([user, ...(state[id]?.members ?? [])].map(share))
  return context.body(null, 204)
})

const refusal = (message: string) => new HTTPException(403, { message })

app.use(serveStatic({ root: `${import.meta.dirname}/channels` }))

// A crash can have come between a change of the database and its scopes.
await Promise.all(users.map((user) => share(user).catch(console.error)))

serve({ fetch: app.fetch, hostname: "127.0.0.1", port: Number(PORT) }, ({ port }) =>
  console.log(`running on http://127.0.0.1:${port}`),
)
