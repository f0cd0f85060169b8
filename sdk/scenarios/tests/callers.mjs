// A backend acts for two customers at once, in each way that docs/users.md describes.

import assert from "node:assert/strict"
import { range, received, receives, until } from "./context.mjs"
import { afterServer, drop, refuse } from "./proxy.mjs"

/** More than the requests that a client keeps open, so that some of them wait. */
const APPENDS = 40
const FORBIDDEN = { status: 403 }

const oneClient = (per_caller) => async (client) => {
  const call = await client({ token: undefined, per_caller })
  return (caller) => (op, members) => call(op, { ...members, caller })
}

/** Each way returns a function that turns a customer's token into `call`. */
const WAYS = {
  "a client each": (client) => (token) => client({ token }),
  "a token function": oneClient("token"),
  "the application's HTTP client": oneClient("http"),
}

async function newCustomer({ bucket, direct, stream }, callWith, name) {
  const scopes = [`${bucket}/${name}.*:read,append`, `${bucket}/news*:read`]
  const { body: key } = await direct("POST", "/-/keys", { scopes })
  const [log, account] = [await stream(`${name}.log`), await stream(`${name}.account`)]
  return { name, key, log, account, call: await callWith(key.token) }
}

async function appendsOnlyToOwn({ stored }, { call, name, log }, other) {
  const append = (path) => call("append", { path, messages: [name] })
  await Promise.all(
    range(APPENDS).flatMap(() => [append(log), assert.rejects(append(other.log), FORBIDDEN)]),
  )
  assert.deepEqual(await stored(log), Array(APPENDS).fill(name))
}

async function assertSeesNothing(running, refusal = FORBIDDEN) {
  await assert.rejects(running, refusal)
  assert.deepEqual(running.items, [])
}

async function seesNothingOf({ bucket }, call, { name, log, account }, refusal) {
  const calls = [
    call("state_update", { path: account, messages: [] }),
    call("state_update", { path: account, messages: ["foreign"] }),
    call("follow", { path: log }),
    call("project", { bucket, prefix: `${name}.` }),
  ]
  await Promise.all(calls.map((running) => assertSeesNothing(running, refusal)))
}

async function twoCustomers(context, way) {
  const { bucket, proxy, append } = context
  const callWith = await way(context.client)
  const north = await newCustomer(context, callWith, "north")
  const south = await newCustomer(context, callWith, "south")
  const both = (step) => Promise.all([step(north, south), step(south, north)])
  const news = await context.stream("news")

  await both(async (customer) => {
    const { call, name, log } = customer
    customer.reader = call("follow", { path: log })
    customer.newsReader = call("follow", { path: news })
    customer.projection = call("project", { bucket, prefix: `${name}.` })
    await until(() => customer.projection.items.includes("caught_up"))
  })

  proxy.inject(/^POST \/(?!-\/read)/, refuse(503), afterServer(drop), refuse(503))
  await both((customer, other) => appendsOnlyToOwn(context, customer, other))
  proxy.disconnect()

  // In the second round, the handles remember their states.
  for (const count of [1, 2]) {
    await both(async ({ call, name, account }, other) => {
      const updated = call("state_update", { path: account, messages: [name] })
      await seesNothingOf(context, call, other)
      assert.deepEqual(await updated, Array(count).fill(name))
    })
  }
  await seesNothingOf(context, await callWith(undefined), north, { status: 401 })
  const appendOnly = await context.key(`${bucket}:append`)
  await seesNothingOf(context, await callWith(appendOnly.token), north)

  await append(news, "for both")
  await both(async ({ name, reader, newsReader, projection }) => {
    await receives(reader, Array(APPENDS).fill(name))
    await receives(newsReader, ["for both"])
    const projected = () => projection.items.flatMap(({ messages = [] }) => messages)
    await until(() => projected().length >= APPENDS + 2 && projection.items.at(-1) === "caught_up")
    assert.deepEqual(projected(), Array(APPENDS + 2).fill(name))
  })

  // A reader whose key is revoked neither reads on with the other's key, nor ends the other's read.
  await context.revoke(south.key)
  proxy.disconnect()
  await append(news, "for north")
  await receives(north.newsReader, ["for both", "for north"])
  await assert.rejects(south.newsReader, { status: 401 })
  assert.deepEqual(received(south.newsReader), ["for both"])
}

export default Object.fromEntries(
  Object.entries(WAYS).map(([name, way]) => [
    `two customers keep their own rights with ${name}`,
    (context) => twoCustomers(context, way),
  ]),
)
