import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import { test } from "node:test"
import { Headwater } from "headwater-client"
import { listen } from "../../sdk/scenarios/tests/proxy.mjs"
import { becomes, screenshot, setUp, shows, startBackend, until } from "./support.mjs"

const PASSWORDS = { ada: "first", bob: "second" }
const USERS = "ada:first bob:second cleo:third"
const numbers = (from, to) => Array.from({ length: to - from }, (_, index) => from + index)

async function startChannels(t) {
  let backend
  // The server needs the address of the keys before the backend has one.
  const provider = await listen(t, async (_request, response) => {
    const keys = backend && (await fetch(`${backend.url}/jwks.json`).catch(() => undefined))
    response.writeHead(keys ? 200 : 503).end(await keys?.text())
  })

  process.env.HEADWATER_ROOT_KEY = randomUUID()
  const { server, open } = await setUp(t, [
    ...["serve", "--auth", "--bucket", "team"],
    ...["--jwt-keys", provider],
    ...["--jwt-scope-stream", "team/scopes.{sub}", "--jwt-scope", "team/scopes.{sub}:read"],
  ])
  const root = new Headwater(server.url, process.env.HEADWATER_ROOT_KEY)
  const scopes = ["team:read,create,append,publish", "team/scopes.*:admin"]
  const { token } = await root.keys.create({ scopes })
  const env = { STREAM_URL: server.url, STREAM_KEY: token, USERS }
  const start = async (PORT) => {
    backend = await startBackend(t, [process.execPath, "dist/channels.js"], { ...env, PORT })
  }
  await start("0")
  const { url } = backend

  const ask = (user, method, path, headers) => {
    const authorization = `Basic ${btoa(`${user}:${PASSWORDS[user]}`)}`
    return fetch(url + path, { method, headers: { authorization, origin: url, ...headers } })
  }
  /** A client with one fixed token. */
  const clientOf = async (user) =>
    new Headwater(server.url, await (await ask(user, "GET", "/token")).text()).bucket("team")

  /** Opens the page in a new browser profile, or as a tab of `context`. */
  async function signIn(username, context) {
    const page = await open("about:blank", context)
    await page.context().setHTTPCredentials({ username, password: PASSWORDS[username] })
    await page.goto(url)
    await shows(page, "header output", "live")
    return page
  }
  async function restartBackend(whileDown) {
    backend.kill("SIGKILL")
    await once(backend, "exit")
    await whileDown()
    await start(new URL(url).port)
  }
  return { server, bucket: root.bucket("team"), ask, clientOf, signIn, restartBackend }
}

async function enter(page, label, text) {
  await page.getByLabel(label).fill(text)
  await page.keyboard.press("Enter")
  await becomes(() => page.getByLabel(label).inputValue(), "")
}

const openChannel = (page, name) => page.locator("nav button", { hasText: name }).click()
const lastLines = async (page, count) =>
  (await page.locator(".stored").allTextContents()).slice(-count)
const outboxOf = (page) => page.evaluate(() => JSON.parse(sessionStorage.getItem("bob.unsent")))

test("two users in private channels", async (t) => {
  const { server, bucket, ask, clientOf, signIn, restartBackend } = await startChannels(t)
  const [ada, bob] = [await signIn("ada"), await signIn("bob")]
  const asBob = await clientOf("bob")
  for (const name of ["lunch", "*"]) {
    await enter(ada, "New channel", name)
    await shows(ada, "h2", name)
  }
  const { value } = await bucket.stream("scopes.ada").read({ last: 1 }).next()
  const [lunch, star] = value.messages[0].channels.map(({ id }) => id)
  const stream = bucket.stream(`channel.${lunch}`)

  await t.test("a new member gets the channel and its unread count, but no other", async () => {
    await enter(ada, "Add a member", "bob")
    await shows(bob, "nav button", "*")
    await assert.rejects(asBob.stream(`channel.${lunch}`).head(), { status: 403 })
    await openChannel(ada, "lunch")
    await enter(ada, "Message", "Noon?")
    await enter(ada, "Add a member", "bob")
    await shows(bob, "nav button", "lunch (1)", "*")
    await enter(ada, "Message", "Or one?")
    await shows(bob, "nav button", "lunch (2)", "*")
    await openChannel(bob, "lunch")
    await enter(bob, "Message", "Noon.")
    for (const page of [ada, bob]) {
      await shows(page, ".stored", "ada Noon?", "ada Or one?", "bob Noon.")
      await shows(page, "nav button", "lunch", "*")
    }
    await screenshot(ada, "channels")
  })

  await t.test("the members come from the backend, and are not in the scope list", async () => {
    for (const page of [ada, bob]) await shows(page, ".bar button", "ada", "bob")
    await enter(ada, "Add a member", "cleo")
    for (const page of [ada, bob]) await shows(page, ".bar button", "ada", "bob", "cleo")
    await ada.getByTitle("Remove cleo").click()
    for (const page of [ada, bob]) await shows(page, ".bar button", "ada", "bob")
    const { value } = await bucket.stream("scopes.ada").read({ last: 1 }).next()
    assert.deepEqual(value.messages[0].channels[0], { id: lunch, name: "lunch", owner: "ada" })
    assert.doesNotMatch(JSON.stringify(value.messages), /bob/)
  })

  await t.test("only the owner changes the members, and a member cannot close", async () => {
    const members = `/channels/${lunch}/members`
    assert.equal((await ask("bob", "DELETE", `${members}/ada`)).status, 403)
    assert.equal((await ask("ada", "DELETE", `${members}/ada`)).status, 403)
    assert.equal((await ask("eve", "GET", "/token")).status, 401)
    const foreign = { origin: "http://127.0.0.1:1" }
    assert.equal((await ask("ada", "POST", "/channels", foreign)).status, 403)
    await enter(ada, "Add a member", "eve")
    await shows(ada, "#error", "Nobody is called eve.")
    await assert.rejects(asBob.stream(`channel.${lunch}`).close(), { status: 403 })
    await assert.rejects(asBob.stream("scopes.bob").append([{ scopes: [] }]), { status: 403 })
  })

  await t.test("scrolls back to the first message, past values that are no messages", async () => {
    await openChannel(bob, "*")
    const filler = numbers(0, 110).map((n) => ({ id: `${n}`, author: "ada", text: `${n}` }))
    await stream.append([null, { author: "bob", text: {} }, ...filler])
    await shows(bob, "nav button", "lunch (112)", "*")
    await bob.reload()
    await shows(bob, "nav button", "lunch (112)", "*")
    await openChannel(bob, "lunch")
    const older = bob.getByText("Load older messages")
    const lines = (from) => numbers(from, 110).map((n) => `ada ${n}`)
    await shows(bob, ".stored", ...lines(60))
    await older.click()
    await shows(bob, ".stored", ...lines(10))
    await older.click()
    await shows(bob, ".stored", "ada Noon?", "ada Or one?", "bob Noon.", ...lines(0))
    assert.ok(await older.isHidden())
  })

  await t.test("loading older messages does not move those that the user sees", async () => {
    await bob.reload()
    const older = bob.getByText("Load older messages")
    await older.waitFor()
    for (const oldest of ["ada 60", "ada 10"]) {
      await bob.locator(".scroll").evaluate((list) => list.scrollBy(0, -list.scrollHeight))
      const line = bob.getByText(oldest, { exact: true })
      const before = await line.boundingBox()
      await older.click()
      await becomes(
        async () => (await bob.locator(".stored").first().innerText()) === oldest,
        false,
      )
      const moved = (await line.boundingBox()).y - before.y
      assert.ok(Math.abs(moved) < before.height, `${oldest} has moved by ${moved} pixels`)
    }
  })

  await t.test("unsent messages survive a reload, and are stored once", async () => {
    const { nextRecord } = await stream.head()
    // The server stores the first message, but its response is lost.
    await bob.route(/channel\.|\/-\/append/, async (route) => {
      if (route.request().method() !== "POST") return route.fallback()
      await route.fetch()
      await route.abort()
    })
    for (const text of ["one", "two"]) await enter(bob, "Message", text)
    await becomes(() => lastLines(bob, 1), ["bob one"])
    await shows(bob, ".unsent", "bob two")
    await bob.reload()
    await shows(bob, ".unsent", "bob two")
    await bob.unrouteAll({ behavior: "ignoreErrors" })
    await becomes(() => lastLines(bob, 2), ["bob one", "bob two"])
    await server.crash(async () => {
      await enter(bob, "Message", "three")
      await bob.reload()
    })
    for (const page of [ada, bob]) {
      await becomes(() => lastLines(page, 4), ["ada 109", "bob one", "bob two", "bob three"])
    }
    await shows(bob, ".unsent")
    assert.equal((await stream.head()).nextRecord, nextRecord + 3)
  })

  await t.test("a member is not called an outsider while their list is loading", async () => {
    await bob.route(`${server.url}/**`, (route) => route.abort())
    await bob.reload()
    await shows(bob, "header output", "retrying")
    assert.equal(await bob.locator("#hint").innerText(), "Loading…")
    await bob.unrouteAll({ behavior: "ignoreErrors" })
    await shows(bob, "h2", "lunch")
  })

  await t.test("a message that is read in one tab counts as read in another", async () => {
    await openChannel(bob, "*")
    const second = await signIn("bob", bob.context())
    await stream.append([null, null])
    await second.getByText(/^lunch \(\d+\)$/).waitFor()
    await openChannel(bob, "lunch")
    await shows(second, "nav button", "lunch", "*")
    await second.close()
  })

  await t.test("closing a tab asks first, but only while a message is unsent", async () => {
    const tab = await signIn("bob", bob.context())
    await openChannel(tab, "lunch")
    await tab.route(/channel\./, (route) => route.abort())
    await enter(tab, "Message", "four")
    await shows(tab, ".unsent", "bob four")
    const dialogs = []
    tab.on("dialog", (dialog) => dialog.dismiss().then(() => dialogs.push(dialog.type())))
    const close = async (count) => {
      await tab.close({ runBeforeUnload: true })
      await until(() => tab.isClosed() || dialogs.length === count)
    }
    await close(1)
    assert.deepEqual(dialogs, ["beforeunload"])
    await tab.unrouteAll({ behavior: "ignoreErrors" })
    await becomes(() => outboxOf(tab), [])
    await close(2)
    assert.ok(tab.isClosed())
  })

  await t.test("a sent message stays visible until the list has it", async () => {
    await openChannel(bob, "*")
    // Appends reach the server, but the list of the channel does not load.
    await bob.route(/channel\./, (route) =>
      route.request().method() === "GET" ? route.abort() : route.fallback(),
    )
    await bob.route(/\/-\/read\/(?!.*live=)/, (route) => route.abort())
    await openChannel(bob, "lunch")
    for (const text of ["five", "six"]) await enter(bob, "Message", text)
    // The page sends a message only after the response to the previous one.
    await becomes(() => lastLines(ada, 1), ["bob six"])
    assert.deepEqual(await bob.locator(".unsent").allTextContents(), ["bob five", "bob six"])
    // The list begins after both messages, so it will never have them.
    await stream.append(numbers(0, 50).map((n) => ({ id: `later ${n}`, author: "ada", text: "…" })))
    await bob.unrouteAll({ behavior: "ignoreErrors" })
    await becomes(() => lastLines(bob, 1), ["ada …"])
    await shows(bob, ".unsent")
  })

  await t.test("a removal closes the open channel, and leaves the other one live", async () => {
    const following = asBob.stream(`channel.${lunch}`).follow({ last: 1 })
    await following.next()
    const ended = assert.rejects(
      async () => {
        for await (const { messages } of following) assert.deepEqual(messages, [])
      },
      { status: 403 },
    )
    await ada.getByTitle("Remove bob").click()
    await shows(bob, "#hint", "You are not in this channel.")
    await ended
    await shows(ada, ".bar button", "ada")
    assert.equal((await ask("bob", "GET", `/channels/${lunch}/members`)).status, 403)
    await assert.rejects(asBob.stream(`channel.${lunch}`).append([{}]), { status: 403 })
    await openChannel(ada, "*")
    await enter(ada, "Message", "Still there?")
    await shows(bob, "nav button", "* (1)")

    await ask("ada", "PUT", `/channels/${lunch}/members/bob`)
    await becomes(() => lastLines(bob, 1), ["ada …"])
  })

  await t.test("a message that waits during a removal is reported, not sent", async () => {
    const { nextRecord } = await stream.head()
    await bob.route(/channel\./, (route) => route.abort())
    await enter(bob, "Message", "late")
    await shows(bob, ".unsent", "bob late")
    await ask("ada", "DELETE", `/channels/${lunch}/members/bob`)
    await bob.unrouteAll({ behavior: "ignoreErrors" })
    await bob.getByText("“late” was not sent").waitFor()
    assert.equal((await stream.head()).nextRecord, nextRecord)
  })

  await t.test("the sidebar comes back after its stream was deleted", async () => {
    await bucket.stream("scopes.bob").delete()
    await shows(bob, "nav button")
    await ask("ada", "PUT", `/channels/${star}/members/bob`)
    await shows(bob, "nav button", "* (1)")
  })

  await t.test("the unread count goes on after retention has overtaken the page", async () => {
    const channel = bucket.stream(`channel.${star}`)
    await server.crash(() => bob.context().setOffline(true))
    const offset = await channel.append([null, null])
    await channel.append([null])
    await channel.publishSnapshot(offset, "")
    await channel.retain(offset)
    await bob.context().setOffline(false)
    await shows(bob, "nav button", "* (4)")
  })

  await t.test("a restart of the backend completes a removal that a crash has cut", async () => {
    const removed = { type: "removed", id: star, user: "bob" }
    await restartBackend(() => bucket.stream("members").append([removed]))
    await shows(bob, "nav button")
    await assert.rejects(asBob.stream(`channel.${star}`).head(), { status: 403 })
  })
})
