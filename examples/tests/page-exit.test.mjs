// Pages that close, navigate or are hidden right after a write. The server is on another origin
// and needs a key, so each request has a preflight. The network holds requests until the page is gone.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { test } from "node:test"
import { build } from "esbuild"
import { Headwater } from "headwater-client"
import { syncYDoc } from "headwater-client/yjs"
import { Doc } from "yjs"
import { drop, listen, openProxy, pass } from "../../sdk/scenarios/tests/proxy.mjs"
import { becomes, setUp, until } from "./support.mjs"

const BINARY = { contentType: "application/octet-stream" }
const contents = `
  export { Headwater } from "headwater-client"
  export { syncYDoc } from "headwater-client/yjs"
  export { Doc } from "yjs"`
const stdin = { contents, resolveDir: import.meta.dirname }
const { outputFiles } = await build({ stdin, bundle: true, globalName: "lib", write: false })

const EXITS = {
  closes: (page) => page.close(),
  navigates: (page) => page.goto("about:blank"),
}

/** A proxy. A request that the browser cancels while it is held never reaches the server. */
async function slowNetwork(t, server) {
  let hold
  const proxy = await openProxy(t, server.url)
  const network = { url: proxy.url, held: [] }
  proxy.whenDown = drop
  proxy.rule = (request) => async (exchange) => {
    await request.body
    if (hold?.matches(request)) await new Promise((resolve) => network.held.push(resolve))
    if (!exchange.response.destroyed) await pass(exchange)
  }
  return Object.assign(network, {
    hold(matches = () => true) {
      hold = { matches }
    },
    /** The newest request passes first. */
    release() {
      hold = undefined
      for (const resolve of network.held.splice(0).reverse()) resolve()
    },
  })
}

const isAppend = ({ method, url }) => method === "POST" && !url.startsWith("/-/read")

test("a page sends what is queued when it leaves", async (t) => {
  const key = randomUUID()
  process.env.HEADWATER_ROOT_KEY = key
  const { server, open } = await setUp(t, ["serve", "--auth", "--bucket", "demo"])
  const unanswered = []
  const site = await listen(t, ({ url }, response) => {
    if (url === "/unanswered") unanswered.push(response)
    else response.writeHead(200, { "content-type": "text/html" }).end("<textarea></textarea>")
  })

  /** Waits until Chromium has cancelled the page's ordinary requests, which is later than `exit`. */
  async function leave(page, exit) {
    await page.evaluate(() => void fetch("/unanswered").catch(() => {}))
    await until(() => unanswered.length > 0)
    const response = unanswered.pop()
    await exit(page)
    await until(() => response.destroyed)
  }

  /** A new stream, and a page that has it as `stream`. */
  async function openPage(t, options) {
    const [path, network] = [`/demo/${randomUUID()}`, await slowNetwork(t, server)]
    const stream = await new Headwater(server.url, key).stream(path, options).create()
    const page = await open(site)
    await page.addScriptTag({ content: outputFiles[0].text })
    await page.evaluate(
      ([url, key, path, options]) => {
        window.stream = new lib.Headwater(url, key).stream(path, options)
      },
      [network.url, key, path, options],
    )
    return { stream, network, page }
  }

  /** Each key is appended to the page's document. */
  async function openEditor(t, { draft = "", isLoading = false } = {}) {
    const { stream, network, page } = await openPage(t, BINARY)
    if (isLoading) network.hold()
    await page.evaluate((draft) => {
      const text = new lib.Doc().getText()
      text.insert(0, draft)
      const onError = ({ code }) => localStorage.setItem("error", code)
      window.log = lib.syncYDoc(text.doc, stream, { onError })
      window.write = (letters) => text.insert(text.length, letters)
      addEventListener("input", ({ data }) => write(data))
    }, draft)
    if (!isLoading) await page.evaluate(() => log.whenLoaded)
    const doc = new Doc()
    syncYDoc(doc, stream)
    t.after(() => doc.destroy())
    const type = (text) => page.locator("textarea").pressSequentially(text)
    return { network, page, type, stores: (text) => becomes(() => `${doc.getText()}`, text) }
  }

  async function messagesOf(stream) {
    const messages = []
    for await (const batch of stream.read()) messages.push(...batch.messages.map(Number))
    return messages
  }

  /** A writer with two messages in flight, and two queued behind them. */
  async function openWriter(t, streamOptions, writerOptions) {
    const { stream, network, page } = await openPage(t, streamOptions)
    network.hold(isAppend)
    await page.evaluate(
      ([isBinary, options]) => {
        window.writer = stream.writer(options)
        window.write = (number) => writer.append(isBinary ? Uint8Array.of(number) : number)
        for (const number of [1, 2]) write(number)
      },
      [streamOptions === BINARY, writerOptions],
    )
    await until(() => network.held.length > 0)
    await page.evaluate(() => [3, 4].forEach(write))
    return { stream, network, page }
  }

  /** Headless Chromium has no hidden tabs. */
  const hide = (page) =>
    page.evaluate(() => {
      Object.defineProperty(document, "visibilityState", { value: "hidden" })
      document.dispatchEvent(new Event("visibilitychange"))
    })

  for (const [name, exit] of Object.entries(EXITS)) {
    await t.test(
      `a document that ${name} stores the edits in flight and behind them`,
      async (t) => {
        const { network, page, type, stores } = await openEditor(t)
        await type("See ")
        await stores("See ")
        network.hold()
        await type("you")
        await leave(page, exit)
        network.release()
        await stores("See you")
      },
    )

    await t.test(`a document that ${name} while it loads stores its draft`, async (t) => {
      const { network, page, type, stores } = await openEditor(t, { draft: "a", isLoading: true })
      await type("bc")
      await leave(page, exit)
      network.release()
      await stores("abc")
    })
  }

  await t.test("a hidden document sends its queue without waiting for a response", async (t) => {
    const { network, page, type, stores } = await openEditor(t)
    network.hold((incoming) => isAppend(incoming) && network.held.length === 0)
    await type("a")
    await until(() => network.held.length > 0)
    await type("bc")
    await hide(page)
    await stores("abc")
  })

  await t.test("a document sends what fits into 64 KiB, and reports the rest", async (t) => {
    const { network, page, stores } = await openEditor(t)
    network.hold()
    await page.evaluate(() => ["a", "b"].map((letter) => write(letter.repeat(50_000))))
    await leave(page, () => page.reload())
    network.release()
    await stores("a".repeat(50_000))
    assert.equal(await page.evaluate(() => localStorage.getItem("error")), "UNSENT")
  })

  for (const [name, streamOptions, writerOptions] of [
    ["JSON", {}, {}],
    ["bytes", BINARY, {}],
    ["JSON with a producer", {}, { producerId: "page" }],
  ]) {
    await t.test(`a writer of ${name} that closes stores each message, in order`, async (t) => {
      const { stream, network, page } = await openWriter(t, streamOptions, writerOptions)
      await page.evaluate(() => addEventListener("pagehide", () => write(5)))
      await leave(page, EXITS.closes)
      await until(() => network.held.length > 2)
      network.release()
      await becomes(() => messagesOf(stream), [1, 2, 3, 4, 5])
    })

    await t.test(`a writer of ${name} that is hidden stores each message once`, async (t) => {
      const { stream, network, page } = await openWriter(t, streamOptions, writerOptions)
      await hide(page)
      await until(() => network.held.length > 1)
      network.held.pop()()
      await becomes(() => messagesOf(stream), [1, 2, 3, 4])
      await page.evaluate(() => write(5))
      network.release()
      await page.evaluate(() => writer.flush())
      assert.deepEqual(await messagesOf(stream), [1, 2, 3, 4, 5])
    })
  }
})
