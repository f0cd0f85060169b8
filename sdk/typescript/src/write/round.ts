/**
 * A round is the calls at the front of a stream's queue that go into one request. If all of them
 * are plain JSON appends, they are joined into one append. Otherwise each is an append of its own,
 * and the server processes these in their order.
 */

import { formatOffset } from "../codec.js"
import type { Endpoint } from "../endpoint.js"
import { HeadwaterError, hasStatus } from "../errors.js"
import { type Bytes, byteLength } from "../frames.js"
import { isTemporary } from "../http/retry.js"
import { earliestEnd } from "../http/short-wait.js"
import { nameStream } from "../http/stream-errors.js"
import { Append, type AppendRequest, fitsSharedRequest } from "./append.js"
import type { Producer } from "./producer.js"
import { type Appended, type Caller, MAX_REQUEST_BYTES } from "./shared-append.js"

/** A call of `append` or `close`. */
export interface Call {
  endpoint: Endpoint<unknown>
  messages: Bytes[]
  request: Pick<AppendRequest, "expectOffset" | "expectRecord" | "close" | "signal" | "retryForMs">
  key?: Producer
  /** The result of `endOfRetries`, once the call is in a queue. */
  retriedUntil?: number
  /** From its first attempt on, a call stays in one append, whose producer stores it once. */
  sent?: Sent
}

interface Sent {
  append: Append<unknown>
  isJoined: boolean
  /** How many of its calls have not ended. */
  calls: number
  releaseProducer?: () => void
}

/** The offset after a call's messages, or its error. */
export type Outcome = PromiseSettledResult<string>

/** Takes at least one call. A joined append is repeated whole, whatever `maxCalls` is. */
export function nextRound<C extends Call>(queue: Iterable<C>, maxCalls: number): C[] {
  const round: C[] = []
  let [bytes, canJoinAll, canShareAll] = [0, true, true]
  for (const call of queue) {
    if (call.request.signal?.aborted) continue
    const [first = call] = round
    if (first.sent?.isJoined) {
      if (call.sent !== first.sent) break
    } else {
      bytes += byteLength(call.messages)
      canJoinAll &&= canJoin(first, call)
      canShareAll &&= canShare(call)
      const hasRoom = round.length < maxCalls && bytes <= MAX_REQUEST_BYTES
      if (call !== first && !(hasRoom && (canJoinAll || canShareAll))) break
    }
    round.push(call)
  }
  return round
}

function canJoin(first: Call, { endpoint, messages, request, key, sent }: Call): boolean {
  const { codec, pin } = endpoint
  const hasCondition = (key ?? pin ?? request.expectOffset ?? request.expectRecord) !== undefined
  const isPlain = !hasCondition && !request.close && messages.length > 0
  return isPlain && !sent && codec.isJson && codec.contentType === first.endpoint.codec.contentType
}

function canShare({ endpoint, messages, request, key, sent }: Call): boolean {
  // A closed stream refuses even the retry of an append that it has stored.
  if (request.close || !endpoint.connection.appends.isOpen(endpoint.path.scope)) return false
  return sent ? sent.append.canShare : fitsSharedRequest(endpoint, messages, request, key)
}

/** One attempt. Calls get no outcome if they were refused together, perhaps for one of them. */
export async function sendRound(round: Call[], caller: Caller): Promise<(Outcome | undefined)[]> {
  const first = round[0] as Call
  if (round.length === 1 || first.sent?.isJoined || round.every((call) => canJoin(first, call))) {
    return sendAsOne(round, caller)
  }
  const attempts = round.map((call) => (call.sent ?? begin([call])).append.sharedAttempt(caller))
  const { connection, path } = first.endpoint
  return (await connection.appends.send(path.scope, attempts)).map((result) => {
    if (result.status === "rejected") {
      return { status: "rejected", reason: nameStream(result.reason, path.name) }
    }
    return result.value && { status: "fulfilled", value: result.value.offset }
  })
}

async function sendAsOne(calls: Call[], caller: Caller): Promise<(Outcome | undefined)[]> {
  const { append, isJoined } = calls[0]?.sent ?? begin(calls)
  // A retry leaves out the calls that have ended. With one producer, the server stores one attempt.
  if (isJoined) append.messages = calls.flatMap(({ messages }) => messages)
  try {
    const offsets = offsetsOf(calls, await append.attempt(caller), append.messages.length)
    return offsets.map((value) => ({ status: "fulfilled", value }))
  } catch (reason) {
    if (calls.length === 1 || !canBeOfOneCall(reason, append.isRetry)) {
      return calls.map(() => ({ status: "rejected", reason }))
    }
    for (const call of calls) leave(call)
    return calls.map(() => undefined)
  }
}

/** Makes one append of these calls. */
function begin(calls: Call[]): Sent {
  const { endpoint, messages, request, key } = calls[0] as Call
  const pooled = key ? undefined : endpoint.connection.producers.take(endpoint.path.name)
  const producer = key ?? pooled?.producer ?? null
  const append = new Append(endpoint, messages, request, producer, earliestEnd(calls))
  const isJoined = calls.length > 1
  const sent = { append, isJoined, calls: calls.length, releaseProducer: pooled?.release }
  for (const call of calls) call.sent = sent
  return sent
}

/** Takes a call out of its append. */
export function leave(call: Call): void {
  if (call.sent && --call.sent.calls === 0) call.sent.releaseProducer?.()
  call.sent = undefined
}

/** A duplicate has the tail as its offset, and the offsets of other servers do not count bytes. */
function offsetsOf(calls: Call[], appended: Appended, messageCount: number): string[] {
  const { offset, incarnation, isDuplicate, records } = appended
  const hasAll = records && records.next - records.start === messageCount
  if (calls.length === 1 || !hasAll || !incarnation || isDuplicate) return calls.map(() => offset)
  const lengths = calls.map(({ endpoint, messages }) => endpoint.codec.lengthOf(messages))
  let end = Number(offset) - lengths.reduce((sum, length) => sum + length)
  return lengths.map((length) => {
    end += length
    return formatOffset(end)
  })
}

/**
 * Whether a message or the total size can have caused this refusal, and nothing is stored.
 * The server would have refused earlier attempts too, but a proxy may have let one through.
 */
function canBeOfOneCall(error: unknown, isRetry: boolean): boolean {
  if (!(error instanceof HeadwaterError) || isTemporary(error)) return false
  return error.code.startsWith("HTTP_4") ? !isRetry : hasStatus(error, 400, 413)
}
