// A load balancer that sends some lookups of idempotency keys to a dead node.

import { once } from "node:events"
import { createServer, request } from "node:http"
import { pipeline } from "node:stream"

const MAX_FAILURES_OF_A_KEY = 2

/** Responds to a lookup with 502 if `shouldFail` says so, and counts these `failures`. */
export async function startLookupProxy(t, serverUrl, shouldFail) {
  const proxy = { failures: 0 }
  const failuresByKey = new Map()
  const listener = createServer((incoming, response) => {
    const url = new URL(incoming.url, serverUrl)
    const key = url.pathname.endsWith("/producers") && url.searchParams.get("prefix")
    const failures = failuresByKey.get(key) ?? 0
    if (key && failures < MAX_FAILURES_OF_A_KEY && shouldFail()) {
      failuresByKey.set(key, failures + 1)
      proxy.failures++
      response.writeHead(502).end()
    } else {
      forward(url, incoming, response)
    }
  })
  await once(listener.listen(0, "127.0.0.1"), "listening")
  t.after(() => listener.close().closeAllConnections())
  return Object.assign(proxy, { url: `http://127.0.0.1:${listener.address().port}` })
}

function forward(url, incoming, response) {
  const { method, headers } = incoming
  const outgoing = request(url, { method, headers }, (upstream) => {
    // Node 24 throws if the client has left meanwhile.
    if (response.destroyed) return upstream.destroy()
    pipeline(upstream, response.writeHead(upstream.statusCode, upstream.headers), () => {})
  })
  outgoing.on("error", () => response.destroy())
  pipeline(incoming, outgoing, () => {})
}
