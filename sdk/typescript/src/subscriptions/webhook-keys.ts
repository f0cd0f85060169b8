/** The cache of the public keys with which the server signs webhooks. */

import { Timeout, unreachable } from "../errors.js"
import type { Connection } from "../http/connection.js"
import { readJson } from "../http/incoming.js"
import { isolatesRequests } from "../runtime.js"
import { sleep } from "../signals.js"

const KEY_SET_PATH = "/v1/stream/__ds/jwks.json"
const BUCKET_MEMBER = /"bucket_id":"([a-z0-9_-]{4,64})"/
const MAX_KEY_AGE_MS = 300_000
/** Anybody can send an unknown key id. A request that has not found its key counts for this long. */
const MIN_FETCH_INTERVAL_MS = 1000
/** The most requests that run or count. */
const MAX_FETCHES = 8
/** How often a webhook waits for the requests of others. */
const MAX_WAITS = 32
/** The length of such a wait where one incoming request cannot await the promise of another. */
const POLL_MS = 200

type KeySet = { keys: { kid: string; x: string }[] }

/** A request for the keys of a bucket. */
interface Fetch {
  bucket: string | undefined
  /** The key whose webhook has caused it. */
  id: string
  state: "running" | "answered" | "failed"
  countsUntil: number
  ended?: Promise<void>
  error?: unknown
}

/** Each cluster behind a proxy has its own keys, so a request names the bucket of the webhook. */
export class WebhookKeys {
  readonly #connection: Connection
  readonly #keys = new Map<string, { x: string; fetchedAt: number }>()
  #fetches: Fetch[] = []

  constructor(connection: Connection) {
    this.#connection = connection
  }

  /** The key in base64url. `body` is not verified yet. */
  async get(id: string, body: Uint8Array): Promise<string | undefined> {
    this.#forgetOld()
    if (!this.#keys.has(id)) await this.#refresh(id, bucketOf(body))
    return this.#keys.get(id)?.x
  }

  /** Waits for the bucket's request. At the limit, that of another one may bring the key. */
  async #refresh(id: string, bucket: string | undefined): Promise<void> {
    for (let waits = 0; waits < MAX_WAITS; waits++) {
      const own = this.#joinOrStart(id, bucket)
      const awaited = own ? [own] : this.#fetches
      const running = awaited.filter(({ state }) => state === "running").map(({ ended }) => ended)
      if (running.length > 0) {
        await (isolatesRequests && !own ? sleep(POLL_MS) : Promise.race(running))
      }
      if (this.#keys.has(id)) return
      if (own || running.length === 0) {
        const failed = awaited.find(({ state }) => state === "failed")
        if (failed) throw failed.error
        return
      }
      if (isolatesRequests) this.#forgetOld()
    }
    throw unreachable(new Timeout())
  }

  #joinOrStart(id: string, bucket: string | undefined): Fetch | undefined {
    this.#fetches = this.#fetches.filter((fetch) => !this.#keys.has(fetch.id))
    const shared = this.#fetches.find((fetch) => fetch.bucket === bucket && canShare(fetch))
    if (shared || this.#fetches.length >= MAX_FETCHES) return shared
    // An isolated request can stop without ever ending.
    const countsUntil = isolatesRequests ? performance.now() + MIN_FETCH_INTERVAL_MS : Infinity
    const fetch: Fetch = { bucket, id, state: "running", countsUntil }
    fetch.ended = this.#run(fetch)
    this.#fetches.push(fetch)
    return fetch
  }

  async #run(fetch: Fetch): Promise<void> {
    try {
      const request = { query: { bucket: fetch.bucket } }
      const { keys } = await this.#connection.open(KEY_SET_PATH, request, readJson<KeySet>)
      for (const { kid, x } of keys) this.#keys.set(kid, { x, fetchedAt: performance.now() })
      fetch.state = "answered"
    } catch (error) {
      fetch.state = "failed"
      fetch.error = error
    }
    fetch.countsUntil = performance.now() + MIN_FETCH_INTERVAL_MS
  }

  #forgetOld(): void {
    const now = performance.now()
    for (const [id, { fetchedAt }] of this.#keys) {
      if (now - fetchedAt >= MAX_KEY_AGE_MS) this.#keys.delete(id)
    }
    this.#fetches = this.#fetches.filter(({ countsUntil }) => now < countsUntil)
  }
}

function canShare({ state }: Fetch): boolean {
  return state === "answered" || (state === "running" && !isolatesRequests)
}

function bucketOf(body: Uint8Array): string | undefined {
  return BUCKET_MEMBER.exec(new TextDecoder().decode(body))?.[1]
}
