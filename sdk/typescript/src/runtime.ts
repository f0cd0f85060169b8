/** How the supported runtimes differ. */

/**
 * On Cloudflare Workers, and on Vercel's Edge Runtime, I/O, timers and abort signals belong to the
 * incoming request that created them. They stop without an error when it ends, and other requests
 * cannot use them. So what a client keeps between calls must be plain data there.
 */
export const isolatesRequests = "WebSocketPair" in globalThis || "EdgeRuntime" in globalThis

/** These runtimes count a response as open until its body is read to the end, or cancelled. */
export const needsEndOfBody = isolatesRequests || "Deno" in globalThis

/** Browsers, their workers and React Native open about six HTTP/1.1 connections to a server. */
export const hasFewConnections = () =>
  "XMLHttpRequest" in globalThis || "importScripts" in globalThis

/** Whether the program can serve several users, unlike one in a browser or on React Native. */
export function isBackend(): boolean {
  return isolatesRequests || !hasFewConnections() || (isNode() && !globalThis.document)
}

/** Also true for Node.js with a global DOM, which is a test of a web page or a backend. */
export const mayBeBackend = () => isBackend() || isNode()

/** Deno and Cloudflare Workers can also report a version of Node.js. */
export const hasNodeFetch = () => isNode() && !needsEndOfBody && !hasFewConnections()

/** Some libraries give Node.js an `XMLHttpRequest`. An Electron window counts as a browser. */
function isNode(): boolean {
  const { node, electron } = Reflect.get(globalThis, "process")?.versions ?? {}
  return Boolean(node) && !electron && globalThis.navigator?.product !== "ReactNative"
}

type Scheduler = (task: () => void) => object

/** `setImmediate` of server runtimes, as it was before a test could replace it. */
export const afterPendingIo = isolatesRequests || hasFewConnections() ? undefined : realImmediate()

/** Undefined if fake timers are installed already, since nobody may advance them. */
function realImmediate(): Scheduler | undefined {
  const schedule: Scheduler | undefined = Reflect.get(globalThis, "setImmediate")
  const handle = schedule?.(() => {})
  if (handle?.constructor?.name === "Immediate") return schedule
  Reflect.get(globalThis, "clearImmediate")?.(handle as never)
  return undefined
}

/** False for the global `fetch` of React Native, which resolves when a response is complete. */
export const hasResponseStreams = () => "body" in (globalThis.Response?.prototype ?? {})

export function missingPolyfill(name: string): TypeError {
  return new TypeError(`headwater-client needs a standard ${name}: load a polyfill before it`)
}

/** Some versions of React Native have a `URL` that changes its text, or whose getters throw. */
export function requireStandardUrl(): void {
  const sample = "http://localhost/path?name=value"
  try {
    const url = new URL(sample)
    if (`${url}` === sample && url.origin === "http://localhost") return
  } catch {}
  throw missingPolyfill("URL")
}
