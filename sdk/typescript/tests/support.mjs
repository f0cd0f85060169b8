import { randomUUID } from "node:crypto"
import { once } from "node:events"
import { createServer, request } from "node:http"
import { buffer } from "node:stream/consumers"
import { after } from "node:test"
import { Headwater } from "headwater-client"
import { startServer } from "../../../tests/support/server.mjs"

export { until } from "../../../tests/support/server.mjs"

export const SURFACES = ["/demo", "/ds/demo", "/v1/stream/any/depth"]
export const BINARY = { contentType: "application/octet-stream" }

export const newPath = (surface = "/demo") => `${surface}/${randomUUID()} ?%ü`
export const range = (length) => Array.from({ length }, (_, index) => index)

/** A server with the bucket `demo`, for all tests of a file. */
export async function setUp(...args) {
  const serve = ["serve", "--bucket", "demo", "--read-page-size", "64KiB", ...args]
  const server = await startServer(process.env.HEADWATER_BINARY, serve)
  after(() => server.stop())
  return { server, client: new Headwater(server.url) }
}

export async function all(iterable) {
  const items = []
  for await (const item of iterable) items.push(item)
  return items
}

export const messagesOf = async (batches) => (await all(batches)).flatMap((batch) => batch.messages)

/** Opens a shared log, and collects its states and error codes. */
export function watched(t, open) {
  const events = []
  const log = open({
    onStatus: (status) => events.push(status),
    onError: ({ code }) => events.push(code),
  })
  t.after(() => log.close())
  return { log, events }
}

/** What the proxy can do with the server's response. */
export const FAULTS = {
  "is lost": (response) => response.destroy(),
  "never comes": () => {},
  "is a proxy's 502": (response) => response.writeHead(502).end("<h1>Bad Gateway</h1>"),
}

export const cutAfter = (bytes) => (response, upstream, body) => {
  response.writeHead(upstream.statusCode, upstream.headers)
  response.write(body.subarray(0, bytes), () => response.socket.end())
}

/**
 * A proxy that applies each of `faults` to one response. While it `blocks`, it answers 503, and
 * ends SSE behind the next event.
 */
export async function openProxy(t, server, options) {
  const proxy = { faults: [], requests: [], blocks: () => false }
  const listener = createServer(async (incoming, response) => {
    proxy.requests.push(incoming)
    if (proxy.blocks(incoming)) return response.writeHead(503).end()
    const headers = { ...incoming.headers, "accept-encoding": "identity" }
    const outgoing = request(server.url + incoming.url, { method: incoming.method, headers })
    try {
      const [upstream] = await once(incoming.pipe(outgoing), "response")
      const fault = proxy.faults.shift()
      if (fault) return fault(response, upstream, await buffer(upstream))
      response.on("close", () => upstream.destroy())
      response.writeHead(upstream.statusCode, upstream.headers)
      for await (const chunk of upstream) {
        response.write(chunk)
        if (incoming.url.includes("live=sse") && proxy.blocks(incoming)) break
      }
      response.end()
    } catch {
      response.destroy()
    }
  })
  // With the default backlog of 511, a burst of connections would wait for TCP to retransmit.
  await once(listener.listen({ port: 0, host: "127.0.0.1", backlog: 4096 }), "listening")
  t.after(() => listener.close().closeAllConnections())
  const url = `http://127.0.0.1:${listener.address().port}`
  return Object.assign(proxy, { url, client: new Headwater(url, null, options) })
}
