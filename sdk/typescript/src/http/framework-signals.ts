/** Frameworks steer their rendering by exceptions, which have to reach them unchanged. */

/** Next.js gives any other error of a server action a digest too, but that is a number. */
const NEXT_DIGEST = /^[A-Z_]+(;|$)/

/**
 * What `fetch` or a token function has thrown to the framework, even as the cause of its own error.
 */
export function frameworkSignalIn(thrown: unknown): unknown {
  return [thrown, Object(thrown).cause].find(isSignal)
}

/**
 * The 401 or 403 that a token function has thrown to React Router or SvelteKit. A plain object or
 * one of another class may be the application's own report of a failed request.
 */
export function frameworkRefusalIn(thrown: unknown): unknown {
  return [thrown, Object(thrown).cause].find(isRefusal)
}

function isSignal(thrown: unknown): boolean {
  const { digest, code, $$typeof, status, url } = Object(thrown)
  if (typeof digest === "string" && NEXT_DIGEST.test(digest)) return true
  if (code === "NEXT_STATIC_GEN_BAILOUT" || $$typeof === Symbol.for("react.postpone")) return true
  if (statusOfRouterData(thrown) === 404) return true
  // React Router and SvelteKit throw the response that they are to send. A received one has a URL.
  const isOwnResponse = !(thrown instanceof Error) && !url
  return isOwnResponse && ((status >= 300 && status < 400) || status === 404)
}

function isRefusal(thrown: unknown): boolean {
  const { status, url } = Object(thrown)
  const isOwnResponse = Object.prototype.toString.call(thrown) === "[object Response]" && !url
  const shown = isOwnResponse || isSvelteKitError(thrown) ? status : statusOfRouterData(thrown)
  return shown === 401 || shown === 403
}

/** The status in a result of React Router's `data()`. */
function statusOfRouterData(thrown: unknown): unknown {
  const { type, init } = Object(thrown)
  return type === "DataWithResponseInit" ? init?.status : undefined
}

/** Bundlers rename its class, so only its members identify it. */
function isSvelteKitError(thrown: unknown): boolean {
  const prototype = Object.getPrototypeOf(Object(thrown))
  const isPlain = !prototype || !Object.getPrototypeOf(prototype)
  if (isPlain || thrown instanceof Error) return false
  return Object.keys(Object(thrown)).sort().join() === "body,status"
}
