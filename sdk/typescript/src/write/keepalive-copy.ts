/**
 * Repeats a writer's appends in one request that outlives the page. It has their producer numbers,
 * so the server stores each message once and in order, whichever request arrives first. A writer
 * without a producer passes only batches that it has never sent, and waits for the result.
 */

import type { Endpoint } from "../endpoint.js"
import { type Bytes, frameAll } from "../frames.js"
import { PRODUCER_EPOCH_HEADER, PRODUCER_ID_HEADER, PRODUCER_SEQ_HEADER } from "../headers.js"
import { readJson } from "../http/incoming.js"
import { jsonArray } from "../json-array.js"
import { page } from "./page-exit.js"
import { encodeId, type Producer } from "./producer.js"

/** More than the framing of a message, so that a copy also stays below 4,096 frames. */
const OVERHEAD_BYTES = 16

/** One append of a writer. */
export interface Batch {
  messages: Bytes[]
  /** With the first number of this batch. */
  producer: Producer | null
  /** The sum of `costOf` its messages. */
  cost: number
  /** Whether a `keepalive` request with it is in flight. */
  outlivesPage?: boolean
  /** Whether a copy may have stored it, at any time since. */
  isCopied?: boolean
  /** Whether a request with it has begun, so that the server may have it. */
  isSent?: boolean
  /** Set if a copy is sent in place of the writer's own request: whether that has stored it. */
  isStoredByCopy?: Promise<boolean>
}

/** What a message takes of the page's bytes for `keepalive` requests. */
export const costOf = (message: Bytes) => message.length + OVERHEAD_BYTES

/** The batches follow each other. Resolves with whether all of them are stored, and never rejects. */
export async function sendCopy<T>(
  { connection, path, codec, pin }: Endpoint<T>,
  batches: Batch[],
  signal?: AbortSignal,
): Promise<boolean> {
  if (!batches[0]) return true
  const { producer } = batches[0]
  const headers = {
    "content-type": codec.contentType,
    [PRODUCER_ID_HEADER]: producer && encodeId(producer.id),
    [PRODUCER_EPOCH_HEADER]: producer?.epoch,
    [PRODUCER_SEQ_HEADER]: producer?.sequence,
  }
  const appends = batches.flatMap(({ messages }) =>
    codec.isJson ? [jsonArray(messages)] : messages,
  )
  const body = frameAll(appends)
  const request = { method: "POST", headers, body, pin, signal, keepalive: true, retryForMs: 0 }
  for (const batch of batches) batch.outlivesPage = batch.isCopied = true
  const url = `${path.resources}/append-batch`
  const response = connection.open(url, request, readJson<{ status: number }[]>)
  await page.reserve(body.length, response).catch(() => {})
  for (const batch of batches) batch.outlivesPage = false
  return response.then((results) => results.every(({ status }) => status < 300)).catch(() => false)
}
