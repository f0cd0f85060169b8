// Two SSE libraries remember an id before its event is complete. A relay cuts their first response
// after each of its bytes.
//
//     HEADWATER_BINARY=… node --test tests/injection/cut-events.test.mjs

import assert from "node:assert/strict"
import { test } from "node:test"
import { fetchEventSource } from "@microsoft/fetch-event-source"
import EventSource from "eventsource"
import { cutAfter, openProxy, pass } from "../../sdk/scenarios/tests/proxy.mjs"
import { startServer } from "../support/server.mjs"

const PATH = "/v1/stream/cut"
const READ = `${PATH}?offset=-1&live=sse`

// Microsoft's library is written for browsers.
globalThis.window = globalThis
globalThis.document = new EventTarget()

/** Each passes on the name and the data of its events, and reconnects until `signal` ends it. */
const LIBRARIES = {
  "@microsoft/fetch-event-source"(url, signal, receive) {
    const onmessage = ({ event, data }) => receive(event, data)
    const onclose = () => assert.fail("an error makes it reconnect")
    fetchEventSource(url, { signal, onmessage, onclose, openWhenHidden: true })
  },
  "eventsource 2"(url, signal, receive) {
    const source = new EventSource(url)
    for (const name of ["data", "control"]) {
      source.addEventListener(name, ({ data }) => receive(name, data))
    }
    signal.addEventListener("abort", () => source.close())
  },
}

/** The path `/N` ends after N bytes the first time, and is passed on whole afterwards. */
async function startRelay(t, server) {
  const wasCut = new Set()
  const proxy = await openProxy(t, server.url)
  proxy.rule = ({ url }) => {
    const fault = wasCut.has(url) ? pass : cutAfter(Number(url.slice(1)))
    wasCut.add(url)
    return ({ response, forward }) => fault({ response, forward: () => forward(READ) })
  }
  return proxy.url
}

/** The data that a library has received when it reaches the tail, or learns that it is there. */
function receivedData(library, url) {
  const stop = new AbortController()
  const received = []
  return new Promise((resolve) => {
    library(url, stop.signal, (name, data) => {
      if (name === "data") received.push(data)
      if (name !== "control") return
      stop.abort()
      resolve(received)
    })
  })
}

const completeLines = (text) => text.match(/(?<=^data:).*\n/gm)?.join("") ?? ""

for (const [name, library] of Object.entries(LIBRARIES)) {
  test(`${name} after a cut`, { timeout: 120_000 }, async (t) => {
    const flags = ["serve", "--sse-max-duration", "100ms"]
    const server = await startServer(process.env.HEADWATER_BINARY, flags)
    t.after(() => server.stop())
    const headers = { "content-type": "text/plain" }
    await fetch(server.url + PATH, { method: "PUT", headers, body: "two\nlines" })
    const whole = await (await fetch(server.url + READ)).text()
    const relay = await startRelay(t, server)

    const eventEnd = whole.indexOf("\n\n") + 2
    const cuts = Array.from({ length: eventEnd }, (_, index) => index + 1)
    const results = await Promise.all(cuts.map((cut) => receivedData(library, `${relay}/${cut}`)))
    const skipping = cuts.filter((_, index) => results[index].length === 0)
    for (const [index, cut] of cuts.entries()) {
      if (skipping.includes(cut)) continue
      const keepsLines = name === "eventsource 2" && cut < eventEnd
      const kept = keepsLines ? completeLines(whole.slice(0, cut)) : ""
      assert.deepEqual(results[index], [`${kept}two\nlines`], `a cut after ${cut} bytes`)
    }
    // The loss begins with the end of the id's line.
    const idEnd = whole.indexOf("\n", whole.indexOf("id:")) + 1
    assert.deepEqual(skipping, cuts.slice(idEnd - 1, -1))
    assert.equal(skipping.length, 1)
  })
}
