// Load balancers that fail some requests.

import { afterServer, drop, openProxy, refuse } from "../../sdk/scenarios/tests/proxy.mjs"

const MAX_FAILURES_OF_A_KEY = 2

/** Responds to a lookup with 502 if `shouldFail` says so, and counts these `failures`. */
export async function startLookupProxy(t, serverUrl, shouldFail) {
  const proxy = Object.assign(await openProxy(t, serverUrl), { failures: 0, whenDown: drop })
  const failuresByKey = new Map()
  proxy.rule = (request) => {
    const url = new URL(request.url, serverUrl)
    const key = url.pathname.endsWith("/producers") && url.searchParams.get("prefix")
    const failures = failuresByKey.get(key) ?? 0
    if (!key || failures >= MAX_FAILURES_OF_A_KEY || !shouldFail()) return
    failuresByKey.set(key, failures + 1)
    proxy.failures++
    return refuse(502)
  }
  return proxy
}

/** Loses the response to an atomic request if `shouldLose` says so, and counts these `losses`. */
export async function startLossyProxy(t, serverUrl, shouldLose) {
  const proxy = Object.assign(await openProxy(t, serverUrl), { losses: 0, whenDown: drop })
  const lose = afterServer((exchange) => {
    proxy.losses++
    drop(exchange)
  })
  proxy.rule = ({ url }) => (url.startsWith("/-/append/") && shouldLose() ? lose : undefined)
  return proxy
}
