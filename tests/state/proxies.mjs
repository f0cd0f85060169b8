// Load balancers that fail some requests.

import { once } from "node:events"
import { createServer, request } from "node:http"
import { pipeline } from "node:stream"

const MAX_FAILURES_OF_A_KEY = 2

/** Responds to a lookup with 502 if `shouldFail` says so, and counts these `failures`. */
export async function startLookupProxy(t, serverUrl, shouldFail) {
  const proxy = { failures: 0 }
  const failuresByKey = new Map()
  proxy.url = await listen(t, (incoming, response) => {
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
  return proxy
}

/** Loses the response to an atomic request if `shouldLose` says so, and counts these `losses`. */
export async function startLossyProxy(t, serverUrl, shouldLose) {
  const proxy = { losses: 0 }
  proxy.url = await listen(t, (incoming, response) => {
    const url = new URL(incoming.url, serverUrl)
    forward(url, incoming, response, () => {
      if (!url.pathname.startsWith("/-/append/") || !shouldLose()) return
      proxy.losses++
      response.destroy()
    })
  })
  return proxy
}

async function listen(t, handler) {
  const listener = createServer(handler)
  await once(listener.listen(0, "127.0.0.1"), "listening")
  t.after(() => listener.close().closeAllConnections())
  return `http://127.0.0.1:${listener.address().port}`
}

function forward(url, incoming, response, onResponse = () => {}) {
  const { method, headers } = incoming
  const outgoing = request(url, { method, headers }, (upstream) => {
    onResponse()
    // Node 24 throws if the client has left meanwhile.
    if (response.destroyed) return upstream.destroy()
    pipeline(upstream, response.writeHead(upstream.statusCode, upstream.headers), () => {})
  })
  outgoing.on("error", () => response.destroy())
  pipeline(incoming, outgoing, () => {})
}
