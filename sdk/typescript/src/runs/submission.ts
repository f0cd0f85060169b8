/** The request that queues a run. */

import { THREAD_ATTR } from "../answers/interrupted.js"
import { utf8 } from "../codec.js"
import { FRAMES_TYPE } from "../frames.js"
import { readJson } from "../http/incoming.js"
import { missingPolyfill } from "../runtime.js"
import type { Stream } from "../stream.js"
import { elementOf } from "../write/append.js"
import { keyOf } from "../write/producer.js"
import { framedBody } from "../write/shared-append.js"
import { newKey, SUBMITTED_KEY_PREFIX } from "./format.js"

interface Submission {
  key: string
  input: unknown
  run: Stream
  thread: Stream
  queue: Stream
  /** The thread had no run, so a concurrent `start` could still take it. */
  isFirst: boolean
  ttlSeconds: number
  threadTtlSeconds: number
}

/** The key of a run: a hash of the application's idempotency key, or else a random one. */
export async function submittedKey(idempotencyKey: unknown): Promise<string> {
  const text = keyOf(idempotencyKey)
  if (text === "") throw new TypeError("a key must not be empty")
  return SUBMITTED_KEY_PREFIX + (text === undefined ? newKey() : await sha256(text)).slice(0, 15)
}

async function sha256(text: string): Promise<string> {
  if (!globalThis.crypto?.subtle) throw missingPolyfill("crypto.subtle")
  const digest = new Uint8Array(await crypto.subtle.digest("SHA-256", utf8(text)))
  return [...digest].map((byte) => byte.toString(16).padStart(2, "0")).join("")
}

/** Appends to all three streams or to none. The server refuses it if the run exists. */
export async function storeSubmission(submission: Submission, signal?: AbortSignal): Promise<void> {
  const { key, input, run, thread, queue, isFirst, ttlSeconds, threadTtlSeconds } = submission
  const ticket = newKey()
  const parts = [
    part(run, { type: "queued", ticket }, true, ttlSeconds),
    part(thread, { run: key }, isFirst, threadTtlSeconds),
    part(queue, { run: key, ticket, input }, false),
  ]
  const body = framedBody({ appends: parts.map(({ element }) => element), atomic: true }, parts)
  const headers = { "content-type": FRAMES_TYPE }
  const request = { method: "POST", headers, body, signal, isRepeatable: true }
  const { connection, path } = run.endpoint
  await connection.open(`/-/append${path.scope}`, request, readJson)
}

function part({ endpoint }: Stream, message: object, mustBeEmpty: boolean, ttlSeconds?: number) {
  const messages = [endpoint.codec.encode(message)]
  const append = elementOf({ endpoint, messages, expectOffset: mustBeEmpty ? "-1" : undefined })
  // A bucket's retention rule could discard a waiting input, or the first events of a run.
  const create = { ttl_seconds: ttlSeconds, retention_rule: "none", attrs: { [THREAD_ATTR]: true } }
  return { messages, element: { ...append, create } }
}
