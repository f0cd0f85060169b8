/** Appends as an idempotent producer, so that a message that is sent again is stored once. */

import { describe, hasCode, isRefusal } from "../../api/session"
import { type Source, withoutRevision } from "./source"

const UNCONFIRMED_MAX = 100

const UNCERTAIN =
  "The message may be stored or not. Append it again unchanged, before you reload the page: it is stored once."
const FORGOTTEN =
  "The server no longer knows whether it has stored this message. Look for it before you append it again."
const TOO_MANY = `${UNCONFIRMED_MAX} messages are unconfirmed. Append them again, or reload the page.`

/** A later epoch would make the server refuse a retry, so an unconfirmed message keeps its producer. */
interface Attempt {
  producerId: string
  epoch: number
  sentAtMs: number
}

/** The messages that the server has not confirmed, by their stream and their text. */
const unconfirmed = new Map<string, Attempt>()
const freeProducerIds: string[] = []
let lastEpoch = 0

/** `crypto.randomUUID` is missing on pages that come over plain HTTP. */
const newProducerId = () =>
  `hw-tmp-console-${crypto.getRandomValues(new BigUint64Array(1))[0]?.toString(36)}`

function begin(key: string): Attempt {
  if (unconfirmed.size >= UNCONFIRMED_MAX) throw new Error(TOO_MANY)
  const producerId = freeProducerIds.pop() ?? newProducerId()
  const attempt = { producerId, epoch: ++lastEpoch, sentAtMs: Date.now() }
  unconfirmed.set(key, attempt)
  return attempt
}

function settle(key: string, attempt: Attempt) {
  if (unconfirmed.get(key) !== attempt) return
  unconfirmed.delete(key)
  freeProducerIds.push(attempt.producerId)
}

/** `isDuplicate`: an earlier attempt has stored the message. */
export async function appendOnce(source: Source, contentType: string, text: string) {
  const body = source.charset.encode(text)
  const { name, incarnation } = source
  const key = JSON.stringify([name.bucket, name.id, withoutRevision(incarnation), text])
  const earlier = unconfirmed.get(key)
  const attempt = earlier ?? begin(key)
  const headers = {
    "content-type": contentType,
    "producer-id": attempt.producerId,
    "producer-epoch": attempt.epoch,
    "producer-seq": 0,
  }
  const query = { retry_age_ms: earlier && Math.max(0, Date.now() - earlier.sentAtMs) }
  try {
    const { status } = await source.request("", { method: "POST", query, headers, body })
    settle(key, attempt)
    return { isDuplicate: !!earlier && status === 204 }
  } catch (error) {
    if (!isRefusal(error)) throw new Error(`${describe(error)} ${UNCERTAIN}`)
    const isForgotten = hasCode(error, "PRODUCER_FORGOTTEN")
    // A refused retry does not tell what has become of the first attempt.
    if (!earlier || isForgotten) settle(key, attempt)
    throw isForgotten ? new Error(FORGOTTEN) : error
  }
}
