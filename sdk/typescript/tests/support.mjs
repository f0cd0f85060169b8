import { randomUUID } from "node:crypto"
import { after } from "node:test"
import { Headwater } from "headwater-client"
import { startServer } from "../../../tests/support/server.mjs"
import {
  afterServer,
  drop,
  hang,
  openProxy,
  refuse,
  through,
} from "../../scenarios/tests/proxy.mjs"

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
  "is lost": afterServer(drop),
  "never comes": afterServer(hang),
  "is a proxy's 502": afterServer(refuse(502)),
}

/**
 * The shared proxy, with a `client` that uses it. While the proxy `blocks` a request, it responds
 * with 503, and ends SSE after the next event.
 */
export async function proxyWithClient(t, server, options) {
  const proxy = await openProxy(t, server.url)
  proxy.rule = (request) => {
    if (proxy.blocks(request)) return refuse(503)
    if (!request.url.includes("live=sse")) return
    return through(async function* (chunks) {
      for await (const chunk of chunks) {
        yield chunk
        if (proxy.blocks(request)) return
      }
    })
  }
  const client = new Headwater(proxy.url, null, options)
  return Object.assign(proxy, { client, blocks: () => false, whenDown: drop })
}
