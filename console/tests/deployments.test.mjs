// The console behind a proxy with a path prefix, and with the object store in $STORE_URL.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { test } from "node:test"
import { heldUntil, listen, openProxy, pass, refuse } from "../../sdk/scenarios/tests/proxy.mjs"
import {
  AUTH,
  follow,
  inspect,
  panel,
  press,
  sees,
  serve,
  setUp,
  shows,
  until,
} from "./support.mjs"

const contents = (page) => page.locator(".messages .content")

/** Serves `target` under `/team/streams`. Returns that URL. */
async function withPrefix(t, target) {
  const proxy = await openProxy(t, target)
  proxy.rule = ({ url }) => {
    const path = /^\/team\/streams(\/.*)/.exec(url)?.[1]
    if (!path) return refuse(404)
    return ({ response, forward }) => pass({ response, forward: () => forward(path) })
  }
  return `${proxy.url}/team/streams`
}

test("links, commands and reloads keep the prefix of a proxy", async (t) => {
  const { page, send, server } = await setUp(t)
  const url = await withPrefix(t, server.url)
  await send("PUT", "/v1/stream/a/b", "1")
  await page.goto(`${url}/`)
  await follow(page, "/v1/stream/a/b")
  await page.reload()
  await shows(contents(page), "1")
  await sees(page, `curl -N '${url}/v1/stream/a/b?`)
  await server.crash(() => sees(page, "No answer from the server"))
  // The form moves up when the banner goes, so a click in that moment would miss its button.
  await shows(page.locator(".offline"))
  await page.getByLabel("Message", { exact: true }).fill("2")
  await press(page, "Append")
  await shows(contents(page), "1", "2")
})

test("a standby serves the console, and a tail on it goes on after the failover", async (t) => {
  const store = `${process.env.STORE_URL}/${randomUUID()}`
  const flags = [...AUTH, "--durable-in", store]
  const owner = await serve(...flags)
  const { page, open, send, server } = await setUp(t, ...flags)
  await send("PUT", "/demo/a", "1")
  await until(async () => {
    const { nodes } = (await send("GET", "/-/store")).json()
    return nodes.length === 2 && nodes.some((it) => it.role === "standby" && it.uplinks > 0)
  })
  await open("/")
  await sees(page, "No request to the owner has failed")
  await sees(page, "what is in use are only the owner’s")
  await follow(page.getByRole("main").getByRole("paragraph"), "Object store")
  await sees(panel(page, "State"), `${owner.url}, epoch 1`)
  await sees(panel(page, "Can be restored"), `headwater restore '${store}' restored --at 2`)
  await sees(panel(page, "Can be restored"), "headwater go-live restored")
  const nodes = panel(page, "Nodes")
  const row = (url) => nodes.getByRole("row").filter({ has: page.getByText(url, { exact: true }) })
  await shows(row(owner.url).locator(".role"), "owner")
  await shows(row(server.url).locator(".role"), "standby")
  await sees(row(server.url), (await send("GET", "/-/stats")).json().version)
  await sees(row(server.url), /^\d+ %$/)

  // A real node takes 45 s to count as unresponsive, so these two are added to the response.
  const state = (await send("GET", "/-/store")).json()
  const [gone, proxying] = ["http://<b>gone</b>", "http://headwater-2.headwater.example:4437"]
  state.nodes.push(
    { ...state.nodes[0], url: gone, role: "unresponsive" },
    { ...state.nodes[0], url: proxying, role: "standby", uplinks: 0 },
  )
  const isStore = (url) => url.pathname === "/-/store"
  await page.route(isStore, (route) => route.fulfill({ json: state }))
  await page.reload()
  await shows(row(gone).getByText("–"), "–", "–", "–", "–", "–")
  await shows(row(proxying).locator(".role"), "standby (only proxies)")
  await sees(nodes, "The log of the standby says why")
  assert.equal(await nodes.getByRole("link").count(), 0)
  await inspect(page, "store")
  await page.unroute(isStore)

  await open("/demo/a")
  await shows(contents(page), "1")
  await owner.stop()
  await send("POST", "/demo/a", "2")
  await shows(contents(page), "1", "2")
  await follow(page, "Object store")
  await sees(panel(page, "State"), `${server.url}, epoch 2`)
})

test("an append that times out at the store is stored once when it is sent again", async (t) => {
  const store = await openProxy(t, process.env.AWS_ENDPOINT_URL)
  let isStalled = false
  const held = heldUntil(() => !isStalled)
  // The store can close a connection that the proxy reuses, and a 502 would fail the start.
  store.always(/^PUT /, (exchange) => held(exchange).catch(() => held(exchange)))
  process.env.AWS_ENDPOINT_URL_S3 = store.url
  t.after(() => delete process.env.AWS_ENDPOINT_URL_S3)
  const flags = ["--durable-in", `${process.env.STORE_URL}/${randomUUID()}`]
  const { page, open, send, server } = await setUp(t, ...flags)
  // The proxy closes first, and a stop would wait for the store.
  server.stop = () => server.kill()
  await send("PUT", "/demo/a", "1")
  await open("/demo/a")
  await shows(contents(page), "1")
  const box = page.getByLabel("Message", { exact: true })
  await box.fill("2")
  isStalled = true
  await press(page, "Append")
  await sees(panel(page, "Write").getByRole("alert"), "may be stored or not")
  isStalled = false
  await shows(contents(page), "1", "2")
  await press(page, "Append")
  await sees(panel(page, "Write"), "The earlier attempt was stored")
  assert.deepEqual((await send("GET", "/demo/a")).json(), [1, 2])

  // After a confirmation, the same text is a new message.
  await box.fill("2")
  await press(page, "Append")
  await shows(contents(page), "1", "2", "2")
})

test("a replica shows its mode and its lag", async (t) => {
  const { page, open } = await setUp(t, "--replicate", `${process.env.STORE_URL}/${randomUUID()}`)
  await open("/-/store")
  await sees(panel(page, "State"), "the store has a replica")
  await sees(panel(page, "State"), "Lagnone")
  assert.equal(await panel(page, "Nodes").count(), 0)
})

test("a store that cannot be read is shown, and counts as no failed request", async (t) => {
  process.env.AWS_ENDPOINT_URL_S3 = await listen(t, (_, response) => response.writeHead(500).end())
  t.after(() => delete process.env.AWS_ENDPOINT_URL_S3)
  const flags = ["--replicate", "s3://away", "--store-timeout", "1s"]
  const { page, open, send, server } = await setUp(t, ...flags)
  // A stop with an incomplete replica would fail.
  server.stop = () => server.kill()
  await open("/-/store")
  await sees(panel(page, "State").getByRole("alert"), "manifest/")
  assert.match((await send("GET", "/-/metrics")).text, /refusals_total\{code="UNAVAILABLE"\} 0/)
})

test("a catch-all's answer to a read of messages is an error, not an empty page", async (t) => {
  const { page, open, send } = await setUp(t)
  await send("PUT", "/demo/a", "1")
  const isRead = (url) => url.pathname === "/demo/a"
  await page.route(isRead, (route) => route.fulfill({ json: {} }))
  await open("/demo/a")
  await sees(page, "something else has answered")
})

test("a catch-all's JSON is an error in each view", async (t) => {
  const { page, open, send } = await setUp(t)
  await send("PUT", "/demo/a", "1")
  const isRead = (url) => !/^\/-\/(console|me)/.test(url.pathname)
  await page.route(isRead, (route) => route.fulfill({ json: { ok: true } }))
  for (const view of ["/demo", "/demo?contains=a", "/demo/a", "/-/store", "/-/audit-log"]) {
    await open(view)
    await sees(page.getByRole("alert"), "something else has answered")
  }
})
