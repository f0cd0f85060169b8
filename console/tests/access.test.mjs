import assert from "node:assert/strict"
import { test } from "node:test"
import {
  AUTH,
  follow,
  inspect,
  press,
  ROOT_KEY,
  sees,
  setUp,
  shows,
  signIn,
  submit,
} from "./support.mjs"

const tabs = (page) => page.getByRole("navigation", { name: "Main" }).getByRole("link")
const actions = (page) => page.locator(".head button, .aside button")

test("a key is created, stays in its tab, and its session ends when it is revoked", async (t) => {
  const { page, open, send, server } = await setUp(t, ...AUTH)
  await open("/-/keys", false)
  await page.getByLabel("API key").fill("hw_wrong")
  await press(page, "Sign in")
  await sees(page.getByRole("alert"), "unknown, revoked or expired")
  await inspect(page, "sign-in")
  await signIn(page, ` Bearer ${ROOT_KEY} `)
  await page.getByLabel("What it is for").fill("<b>phone</b>")
  await page.getByLabel("Where").fill("*")
  await page.getByLabel("admin").check()
  await press(page, "Create key")
  const key = await page.locator(".secret code").textContent()
  await sees(page.getByRole("table"), "*:read,admin")
  await inspect(page, "keys")

  await press(page, "Sign out")
  await signIn(page, key)
  await page.reload()
  await sees(page, "Key: <b>phone</b>")
  const other = await page.context().newPage()
  await other.goto(`${server.url}/-/console`)
  await sees(other, "Sign in with a key")
  await other.close()
  assert.ok(!JSON.stringify(await page.context().storageState()).includes(key))

  await submit(page, "Revoke…", {}, "Revoke key")
  await sees(page, "Your key or link is revoked or expired")
  assert.equal((await send("GET", "/-/keys")).json().key_count, 0)
})

test("a key is offered only what its scopes allow, and sends no refused request", async (t) => {
  const { page, open, send } = await setUp(t, ...AUTH)
  for (const id of ["chat-1", "news", "secret"]) await send("PUT", `/demo/${id}`, "1")
  const scopes = ["demo/chat-*:read,append", "demo/news:read"]
  const { token } = (await send("POST", "/-/keys", { scopes })).json()
  const refused = []
  page.on("response", (it) => [401, 403].includes(it.status()) && refused.push(it.url()))
  await open("/", token)
  await shows(tabs(page), "Buckets")
  await follow(page, "demo/chat-*")
  await shows(page.locator("tbody a"), "chat-1")
  await shows(actions(page))
  await follow(page, "chat-1")
  await shows(actions(page), "Download", "Share…", "Append")
  await open("/demo/news")
  await shows(actions(page), "Download", "Share…")
  for (const path of ["/demo/secret", "/-/keys", "/-/store", "/-/subscriptions/demo"]) {
    await open(path)
    await sees(page, "Your key may not")
  }
  await inspect(page, "refused")
  assert.deepEqual(refused, [])

  await send("PUT", "/demo/chat-2", { answer: "a" })
  await open("/demo/chat-2")
  await sees(page, "another stream, which your key or link may not read")
})

test("only a key that may also create is offered Close", async (t) => {
  const { page, open, send } = await setUp(t, ...AUTH)
  for (const id of ["own", "shared"]) await send("PUT", `/demo/${id}`, "1")
  const scopes = ["demo:read,append", "demo/own:create"]
  const { token } = (await send("POST", "/-/keys", { scopes })).json()
  await open("/demo/shared", token)
  await shows(actions(page), "Download", "Share…", "Append")
  await open("/demo/own")
  await submit(page, "Close…", {}, "Close stream")
  await shows(actions(page), "Download", "Share…", "Change attributes…")
  assert.deepEqual((await send("GET", "/demo/own/info")).json().status, "Closed")
})

test("a shared link reads its stream in a program and in the console, until its key ends", async (t) => {
  const { page, open, send } = await setUp(t, ...AUTH, "--anonymous", "demo/public:read")
  for (const id of ["a", "public"]) await send("PUT", `/demo/${id}`, `"${id}"`)
  await open("/demo/public", false)
  await shows(page.locator(".messages .content"), '"public"')
  await shows(actions(page), "Download")
  const key = (await send("POST", "/-/keys", { scopes: ["demo:admin"] })).json()
  await follow(page, "Sign in")
  await signIn(page, key.token)
  await open("/demo/a")
  await submit(page, "Share…", {}, "Create link")
  await sees(page, "For people")
  await inspect(page, "share")
  const [plain, inConsole] = await page.getByRole("dialog").locator("code").allTextContents()
  assert.deepEqual(await (await fetch(plain)).json(), ["a"])

  const guest = await page.context().newPage()
  await guest.goto(inConsole)
  await send("POST", "/demo/a", "2")
  await shows(guest.locator(".messages .content"), '"a"', "2")
  await shows(actions(guest), "Download")
  assert.ok(!guest.url().includes("hwl_"))
  await send("DELETE", `/-/keys/${key.key_id}`)
  await sees(guest, "Your key or link is revoked or expired")
})

test("without --auth, keys can be prepared, and a link is the plain URL", async (t) => {
  const { page, open, send, server } = await setUp(t)
  await open("/-/keys")
  await sees(page, "runs without --auth")
  await page.getByLabel("Where").fill("demo/a* /b")
  await press(page, "Create key")
  await shows(page.locator("tbody code.name"), "demo/a*:read /b:read")
  await submit(page, "Revoke…", {}, "Revoke key")
  await sees(page, "No keys yet")
  await send("PUT", "/demo/a")
  await open("/demo/a")
  await submit(page, "Share…", {}, "Create link")
  await shows(page.getByRole("dialog").locator("code").first(), `${server.url}/demo/a`)
})
