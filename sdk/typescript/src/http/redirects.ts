/**
 * The redirects of one request. Only `fetch` follows them: browsers hide their targets, and an
 * application's `fetch` would add its credentials to a request that we sent to another origin.
 */

import { JSON_TYPE } from "../codec.js"
import { addNote, ForeignResponse, HeadwaterError } from "../errors.js"
import type { Bytes } from "../frames.js"
import { merged } from "../merged.js"
import { ANSWER_TO_GET, type Call } from "./foreign.js"

export type Fetch = (url: URL, init: RequestInit) => Promise<Response>
export type Init = RequestInit & { body?: Bytes }

const STATUSES = [301, 302, 303, 307, 308]
/**
 * How Node.js, Deno, Bun and workerd report a loop. `fetch` has no error codes, so this file matches
 * texts. A failure with an unknown text is `UNREACHABLE`, and is retried: it never counts as success.
 */
const LOOP = /redirect count|(number of|too many) redirects|redirected too many/i
/** How they report a redirect that the request has not allowed. */
const UNEXPECTED = /unexpected ?redirect|encountered redirect/i

/** The `fetch` functions that send a body again only if it is a `Blob`, as in Node.js 20. */
const needsBlob = new WeakSet<Fetch>()

/** What the appends of a client have shown. After a redirect, it stays false. */
export interface Route {
  isDirect?: boolean
}

export class Redirects {
  readonly #fetch: Fetch
  readonly #url: URL
  readonly #init: Init
  readonly #method: string
  readonly #route?: Route
  /** The last known target. */
  #target?: string
  /** Browsers hide the status of a redirect. */
  #hasSeenStatus = false

  /** Only a write that is safe to repeat has a `route`. */
  constructor(fetch: Fetch, url: URL, init: Init, route?: Route) {
    this.#route = route
    this.#fetch = fetch
    this.#url = url
    this.#init = init
    this.#method = init.method?.toUpperCase() ?? "GET"
  }

  /** A write first looks at the redirect, because `fetch` would follow some as a GET. */
  async send(): Promise<Response> {
    // A page that is closing has time for one request only.
    if (this.#isRead || (this.#init.keepalive && globalThis.document)) return this.#follow()
    const route = this.#route
    const direct = route?.isDirect && (await this.#sendDirectly(route))
    const response = direct || (await this.#send({ redirect: "manual" }))
    const { status, headers, type } = response
    const location = STATUSES.includes(status) && headers.get("location")
    const isDirect = !location && type !== "opaqueredirect"
    // After a 421, Node.js sends the request again, which fails without its copy.
    if (route && route.isDirect !== false && status !== 421) route.isDirect = isDirect
    if (isDirect) return response
    discard(response)
    this.#target = location ? shown(location, this.#url) : "a URL that the browser hides"
    this.#hasSeenStatus = Boolean(location)
    const becomesGet = status === 303 || (this.#method === "POST" && [301, 302].includes(status))
    if (!becomesGet) return this.#follow()
    throw new ForeignResponse(`is a ${status}, which turns a write into a GET`, status)
  }

  /** A browser hides whether it has followed a 303. Throws for what a GET would have got. */
  requireKeptMethod({ status, headers }: Response, { route, form }: Call): void {
    if (!this.#target || this.#hasSeenStatus || status !== 200) return
    if (/^POST \/-\/(split|purge)$/.test(route)) throw answerToGet()
    // A read of a stream shows itself by its headers.
    if (form !== "no result" || /^(PUT|POST) stream$/.test(route)) return
    const isJson = headers.get("content-type") === JSON_TYPE
    if (isJson && headers.get("cache-control") === "no-store") throw answerToGet()
  }

  /** Throws for a refusal that only a GET can get, or a request that has lost its token. */
  requireOwnRefusal({ status }: Response, code?: string): void {
    if (!this.#target || this.#method !== "POST") return
    if (status === 405 || code === "OFFSET_TRIMMED") throw answerToGet()
    // A worker would take this code for the end of its wake.
    if (code === "TOKEN_INVALID" && !this.#target.startsWith(`${this.#url.origin}/`)) {
      throw new HeadwaterError(status, "UNAUTHORIZED", "the token of the wake is missing")
    }
  }

  /** Adds the target to the message of a failure. */
  explain(error: unknown): unknown {
    if (this.#target && error instanceof HeadwaterError)
      addNote(error, `redirected to ${this.#target}`)
    return error
  }

  get #isRead(): boolean {
    return this.#method === "GET" || this.#method === "HEAD"
  }

  /**
   * Node.js copies a request and its body unless redirects are errors, which takes a quarter of the
   * time of an append. Returns nothing at a redirect, so that the write is sent again to see it.
   */
  async #sendDirectly(route: Route): Promise<Response | undefined> {
    try {
      return await this.#send({ redirect: "error" })
    } catch (error) {
      route.isDirect &&= undefined
      if (!UNEXPECTED.test(textOf(error))) throw error
      return undefined
    }
  }

  async #follow(): Promise<Response> {
    const { body } = this.#init
    const isBlob = body && needsBlob.has(this.#fetch)
    try {
      return await this.#send({ body: isBlob ? new Blob([body]) : body })
    } catch (error) {
      const text = textOf(error)
      if (LOOP.test(text)) throw new ForeignResponse("is a loop of redirects", 300)
      if (!body || isBlob || !text.includes("detached")) throw error
      needsBlob.add(this.#fetch)
      return this.#follow()
    }
  }

  async #send(more: RequestInit): Promise<Response> {
    // Browsers refuse a call of `fetch` as a method.
    const fetch = this.#fetch
    const response = await fetch(this.#url, merged(this.#init, more))
    this.#target = targetOf(response, this.#url) ?? this.#target
    return response
  }
}

/** Where `fetch` has followed a redirect to. React Native's has no `redirected`. */
export function targetOf(response: Response, requested: URL): string | undefined {
  const { redirected } = response
  if (redirected === false || !response.url) return undefined
  const target = shown(response.url, requested)
  return redirected || target !== shown(requested.href, requested) ? target : undefined
}

/** Without the query, which can have a signed link. */
function shown(location: string, base: URL): string {
  try {
    const { origin, pathname } = new URL(location, base)
    return origin + pathname
  } catch {
    return "an invalid URL"
  }
}

const textOf = (error: unknown) => `${error} ${(error as Error | undefined)?.cause}`

const answerToGet = () => new ForeignResponse(ANSWER_TO_GET)

function discard({ body }: Response) {
  body?.cancel?.().catch(() => {})
}
