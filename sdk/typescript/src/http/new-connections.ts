/**
 * After a timeout, the other connections to that server may lead to a lost machine too. Bun and
 * Deno would keep using them, but each has an option of `fetch` that avoids them. Node.js has none.
 * The connections belong to the process, so all clients share what is known about them.
 */

import type { Fetch } from "./redirects.js"
import { SLOW_SERVER_MS } from "./short-wait.js"

/** The origins for which a replacement is kept. Beyond that, the oldest one is dropped. */
const MAX_ORIGINS = 64

/** What takes the place of the runtime's pool of connections. */
interface Replacement {
  fetchWith(fetch: Fetch): Fetch
  close?(): void
}

const replacements = new Map<string, Replacement>()

/** The global `fetch` for one request, and the function to call if that request times out. */
export function globalFetchFor(origin: string): { fetch: Fetch; onTimeout?: () => void } {
  const { fetch } = globalThis
  if (!replacePool) return { fetch }
  const used = replacements.get(origin)
  function onTimeout() {
    // Requests that time out together need only one replacement.
    if (!replacePool || replacements.get(origin) !== used) return
    drop(origin)
    const [oldest] = replacements.keys()
    if (oldest && replacements.size >= MAX_ORIGINS) drop(oldest)
    replacements.set(origin, replacePool())
  }
  return { fetch: used?.fetchWith(fetch) ?? fetch, onTimeout }
}

function drop(origin: string) {
  replacements.get(origin)?.close?.()
  replacements.delete(origin)
}

/** A connection for each request is costly, so it ends when requests have a short wait again. */
function withoutKeepalive(): Replacement {
  const endsAt = performance.now() + SLOW_SERVER_MS
  return {
    fetchWith: (fetch) =>
      performance.now() < endsAt ? (url, init) => fetch(url, { ...init, keepalive: false }) : fetch,
  }
}

const { createHttpClient } = Reflect.get(globalThis, "Deno") ?? {}

/** A new client of Deno has the proxies and certificates of the default one. */
function withNewClient(): Replacement {
  let client: { close(): void } | undefined = createHttpClient({})
  return {
    // The property is not enumerable, so that it never overrides the client of a wrapper of `fetch`.
    fetchWith: (fetch) => (url, init) =>
      fetch(url, Object.defineProperty({ ...init }, "client", { value: client, writable: true })),
    close() {
      // Running requests go on. One that still has to follow a redirect takes the default client.
      client?.close()
      client = undefined
    },
  }
}

const replacePool: (() => Replacement) | undefined =
  "Bun" in globalThis ? withoutKeepalive : createHttpClient && withNewClient
