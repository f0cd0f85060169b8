import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { test } from "node:test"
import { Headwater } from "headwater-client"
import { ANY_REQUEST, distant, openProxy } from "../../sdk/scenarios/tests/proxy.mjs"
import { screenshot, setUp, shows, startBackend, until } from "./support.mjs"

const ROUND_TRIP_MS = 80

async function withLatency(t, url) {
  const proxy = await openProxy(t, url)
  proxy.always(ANY_REQUEST, distant(ROUND_TRIP_MS))
  return proxy.url
}

async function startBoard(t) {
  process.env.HEADWATER_ROOT_KEY = randomUUID()
  const { server, open } = await setUp(t, ["serve", "--auth", "--bucket", "boards"])
  const root = new Headwater(server.url, process.env.HEADWATER_ROOT_KEY)
  const keyFor = async (scope) => (await root.keys.create({ scopes: [scope] })).token
  const backend = await startBackend(t, [process.execPath, "dist/board.js"], {
    STREAM_URL: await withLatency(t, server.url),
    STREAM_KEY: await keyFor("boards:read,create,append,publish"),
    READ_KEY: await keyFor("boards:read"),
    PORT: "0",
  })
  return { server, open, bucket: root.bucket("boards"), url: await withLatency(t, backend.url) }
}

const click = (page, selector) => page.locator(selector).dispatchEvent("click")
const switchBoard = (page) => click(page, "header button:enabled")
const move = (page, { id }) => click(page, `[id="${id}"] .move`)

async function rename(page, { id }, title) {
  page.once("dialog", (dialog) => dialog.accept(title))
  await click(page, `[id="${id}"] .title`)
}

/** Records the number of cards in the column `doing` at each change. */
const watchDoing = (page) =>
  page.evaluateHandle(() => {
    const [counts, column] = [[], document.getElementById("doing")]
    const record = () => counts.push(column.querySelectorAll("article").length)
    new MutationObserver(record).observe(column, { childList: true })
    return counts
  })

test("a board with 2,000 cards in two tabs", async (t) => {
  const { server, open, bucket, url } = await startBoard(t)
  const cards = Array.from({ length: 2000 }, (_, n) => ({
    type: "added",
    id: randomUUID(),
    title: `${n}`,
  }))
  const team = await bucket.stream("team").create()
  await team.append(cards)
  // On a busy machine, the backend's first load can exceed its time limit.
  await until(async () => (await (await fetch(url)).text()).includes("<article"))
  const [page, other] = [await open(url), await open(url)]
  for (const each of [page, other]) await shows(each, "#status", "live")

  await t.test("is rendered by the backend, and needs no bootstrap", async () => {
    assert.equal((await (await fetch(url)).text()).match(/<article/g).length, 2000)
    const requests = await page.evaluate(() => performance.getEntries().map(({ name }) => name))
    assert.match(`${requests}`, /boards\/team\?offset=0/)
    assert.doesNotMatch(`${requests}`, /bootstrap/)
  })

  await t.test("refuses a command that is too large or not valid", async () => {
    const statusOf = async (event) => {
      const body = JSON.stringify({ event, key: "1" })
      return (await fetch(`${url}/boards/team`, { method: "POST", body })).status
    }
    assert.equal(await statusOf({ ...cards[0], title: "x".repeat(5000) }), 413)
    assert.equal(await statusOf({ ...cards[0], id: "__proto__" }), 400)
  })

  await t.test("moves cards without a jump, and takes back a move into a full column", async () => {
    const counts = await watchDoing(page)
    await other.locator("input").fill("half-typed")
    for (const card of cards.slice(0, 4)) await move(page, card)
    await shows(page, "#error", "The column “doing” is full.")
    for (const each of [page, other]) await shows(each, "#doing .title", "0", "1", "2")
    assert.deepEqual(await counts.jsonValue(), [1, 2, 3, 4, 3])
    assert.equal(await other.locator("input").inputValue(), "half-typed")
    await screenshot(page, "board")
  })

  await t.test("keeps the order of edits through navigation, an outage and kill -9", async () => {
    const { offset } = await team.head()
    await server.crash(async () => {
      await page.context().setOffline(true)
      await rename(page, cards[0], "older")
      await switchBoard(page)
      await shows(page, "article")
      await switchBoard(page)
      await shows(page, "#doing .title", "older", "1", "2")
      await rename(page, cards[0], "newer")
      await shows(page, "#status", "retrying, 2 unsent")
      await page.context().setOffline(false)
    })
    await shows(page, "#status", "live")
    for (const each of [page, other]) await shows(each, "#doing .title", "newer", "1", "2")
    const { value } = await team.read({ offset }).next()
    assert.deepEqual(
      value.messages.map(({ title }) => title),
      ["older", "newer"],
    )
  })

  await t.test("creates a board with its first card, and starts again after a delete", async () => {
    await switchBoard(page)
    await other.goto(`${url}/boards/home`)
    await page.locator("input").fill("Milk")
    await page.keyboard.press("Enter")
    await shows(other, ".title", "Milk")
    await bucket.stream("home").delete()
    await other.getByText("Load again").click()
    await shows(other, "#status", "live")
    await shows(other, ".title")
  })
})
