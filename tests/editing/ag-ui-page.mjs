// A page in Chromium that shows a thread with examples/ag-ui. $CHROMIUM names the browser.

import { execFileSync } from "node:child_process"
import { request } from "node:http"
import { join } from "node:path"
import { build } from "esbuild"
import { chromium } from "playwright-core"
import { listen } from "../../sdk/scenarios/tests/proxy.mjs"
import { CHROMIUM_FLAGS } from "../support/chromium.mjs"

const PAGE = `
  import { openThread } from "../../examples/ag-ui/thread.ts"
  const query = new URLSearchParams(location.search)
  const { agent, load, ask } = openThread("/threads/" + query.get("thread"), query.get("streams"))
  const [renders, errors] = [[], []]
  const lineOf = ({ content, toolCalls = [] }) =>
    content || toolCalls.map((call) => "calls " + call.function.name).join()
  const itemOf = (textContent) => Object.assign(document.createElement("li"), { textContent })
  agent.subscribe({
    onMessagesChanged({ messages }) {
      renders.push(messages.map(lineOf).filter(Boolean))
      document.querySelector("ul").replaceChildren(...renders.at(-1).map(itemOf))
    },
    onRunErrorEvent: ({ event }) => void errors.push(event.code),
  })
  const calls = [load()]
  globalThis.ask = (text) => void calls.push(ask(text))
  globalThis.finished = () => Promise.all(calls).then(() => ({ renders, errors }))`

/** `backend` returns the URL to which the page's origin passes the requests for threads. */
export async function openInChromium(t, backend, streamUrl) {
  const { outputFiles } = await build({
    stdin: { contents: PAGE, resolveDir: import.meta.dirname },
    alias: { "headwater-client": join(import.meta.dirname, "../../sdk/typescript/dist/index.js") },
    nodePaths: [join(import.meta.dirname, "node_modules")],
    tsconfigRaw: {},
    bundle: true,
    write: false,
  })
  const origin = await listen(t, (incoming, response) => {
    const { url, method, headers } = incoming
    if (url === "/page.js") return response.end(outputFiles[0].text)
    if (!url.startsWith("/threads/")) {
      return response.end('<!doctype html><ul></ul><script src="/page.js"></script>')
    }
    const outgoing = request(backend() + url, { method, headers }, (answer) =>
      answer.pipe(response.writeHead(answer.statusCode, answer.headers)),
    )
    incoming.pipe(outgoing).on("error", () => response.destroy())
  })
  const executablePath =
    process.env.CHROMIUM || execFileSync("which", ["chromium"], { encoding: "utf8" }).trim()
  const browser = await chromium.launch({ executablePath, args: CHROMIUM_FLAGS })
  t.after(() => browser.close())
  const context = await browser.newContext()
  context.setDefaultTimeout(0)

  async function openTab(thread) {
    const page = await context.newPage()
    let loads = 0
    page.on("load", () => loads++)
    await page.goto(`${origin}/?${new URLSearchParams({ thread, streams: streamUrl })}`)
    const lines = () => page.locator("li").allTextContents()
    return {
      lines,
      ask: (text) => page.evaluate((given) => globalThis.ask(given), text),
      /** Waits for all answers. `renders` has the lines after each change. */
      async finished() {
        const seen = await page.evaluate(() => globalThis.finished())
        return { ...seen, lines: await lines(), loads }
      },
    }
  }
  return { openTab }
}
