/**
 * A write can get a success that does not look like Headwater's, such as `{"ok":true}`.
 *
 * That may come from a proxy that has passed the write on and replaced the response. It may also
 * come from a fallback handler that accepts every request, and then the write is lost.
 *
 * With strict writes turned on, the client tells the two apart by a probe: a request without a body
 * to the same URL. It is a POST that Headwater would refuse, or a HEAD if the write got 204. A
 * refusal, or another kind of success than the write got, shows that the route does not accept
 * everything alike, and the write counts as stored. The same kind of success, or a redirect, makes
 * the write fail. So does a probe that gets no conclusive response after a few retries.
 */

import { childController, sleep, unlessAborted } from "../signals.js"
import { isProblem } from "./foreign.js"
import { type Fetch, type Init, Redirects } from "./redirects.js"

/** A busy gateway sends these, whatever is behind it. */
const INCONCLUSIVE = [408, 429, 503, 504]
/** Without `Retry-After`, they wait 1, 2, 4 and 8 s. */
const MAX_RETRIES = 4
const HEADER_OF_WRITE = /^(content|if|stream|producer(?!-id))-/

export interface Sent {
  fetch: Fetch
  url: URL
  init: Init
  timeoutMs: number
  retryForMs: number
}

/** Strict writes leave out a response that the application has constructed. Stubs rely on that. */
export const isExempt = ({ url, headers }: Response): boolean => !url && !headers.has("date")

/** Whether the route that has sent `success` answers an invalid request in another way. */
export async function probeConfirms(success: Response, sent: Sent): Promise<boolean> {
  const isEmpty = success.status === 204
  const answer = await sendWithRetries(isEmpty ? "HEAD" : "POST", sent)
  if (!answer) return false
  if (answer.status >= 300) return answer.status >= 400
  return answer.isProblem || isEmpty !== (answer.status === 204)
}

async function sendWithRetries(method: string, sent: Sent) {
  const deadline = performance.now() + sent.retryForMs
  for (let retries = 0; ; retries++) {
    const answer = await send(method, sent).catch(() => undefined)
    if (answer && !INCONCLUSIVE.includes(answer.status)) return answer
    const asked = Number.parseInt(answer?.headers.get("retry-after") ?? "", 10)
    const delayMs = 1000 * (asked >= 0 ? asked : 2 ** retries)
    if (retries === MAX_RETRIES || performance.now() + delayMs >= deadline) return undefined
    await sleep(delayMs, sent.init.signal ?? undefined)
  }
}

async function send(method: string, { fetch, url, init, timeoutMs }: Sent) {
  // The server refuses this header alone, even if a route has given the probe a body.
  const headers = new Headers(method === "POST" ? { "producer-id": "hw-probe" } : {})
  new Headers(init.headers).forEach((value, name) => {
    if (!HEADER_OF_WRITE.test(name)) headers.set(name, value)
  })
  const controller = childController(init.signal)
  const { signal } = controller
  const request: Init = { ...init, cache: "no-store", method, headers, signal, body: undefined }
  const timer = setTimeout(() => controller.abort(), timeoutMs)
  try {
    const answer = await unlessAborted(new Redirects(fetch, url, request).send(), signal)
    const start = await unlessAborted(firstChunk(answer), signal)
    return { status: answer.status, headers: answer.headers, isProblem: isProblem(answer, start) }
  } finally {
    clearTimeout(timer)
    controller.abort()
  }
}

async function firstChunk(response: Response): Promise<Uint8Array | undefined> {
  if (!response.body?.getReader) return new Uint8Array(await response.arrayBuffer())
  return (await response.body.getReader().read()).value
}
