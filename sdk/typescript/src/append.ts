/** The request that appends encoded messages. */

import {
  PRODUCER_EPOCH_HEADER,
  PRODUCER_ID_HEADER,
  PRODUCER_SEQ_HEADER,
} from "@durable-streams/client"
import { utf8 } from "./codec.js"
import type { Request } from "./connection.js"
import { type Endpoint, nextOffset } from "./endpoint.js"
import { refusal } from "./errors.js"
import { readJson } from "./exchange.js"
import { type Bytes, concat, frame } from "./frames.js"
import { encodeId, type Producer } from "./producer.js"

interface FrameResult {
  status: number
  stream_next_offset: string
  code?: string
  error?: string
}

/**
 * Returns the offset behind the messages, and advances the producer. The default producer is
 * one of the pool. With `null`, a retry can store the messages again.
 */
export async function append<T>(
  endpoint: Endpoint<T>,
  messages: Bytes[],
  request: Request,
  producer?: Producer | null,
): Promise<string> {
  const { connection, path, codec, pin } = endpoint
  if (producer === undefined) {
    return connection.producers.use((pooled) => append(endpoint, messages, request, pooled))
  }
  const headers = {
    ...request.headers,
    "content-type": codec.contentType,
    [PRODUCER_ID_HEADER]: producer && encodeId(producer.id),
    [PRODUCER_EPOCH_HEADER]: producer?.epoch,
    [PRODUCER_SEQ_HEADER]: producer?.sequence,
  }
  const post = { ...request, method: "POST", headers, pin }
  const isBatch = !codec.isJson && messages.length > 1
  if (producer) producer.sequence += isBatch ? messages.length : 1
  if (isBatch) {
    const batch = { ...post, body: concat(messages.map(frame)) }
    const target = `${path.resources}/append-batch`
    return endOfBatch(await connection.open(target, batch, readJson<FrameResult[]>))
  }
  const body = codec.isJson ? jsonArray(messages) : messages[0]
  return nextOffset((await connection.send(path.encoded, { ...post, body })).headers)
}

function jsonArray(elements: Bytes[]): Bytes {
  const comma = utf8(",")
  const separated = elements.flatMap((element) => [comma, element]).slice(1)
  return concat([utf8("["), ...separated, utf8("]")])
}

function endOfBatch(results: FrameResult[]): string {
  let offset = ""
  for (const { status, code, error = "", stream_next_offset } of results) {
    if (code) throw refusal(status, code, error)
    offset = stream_next_offset
  }
  return offset
}
