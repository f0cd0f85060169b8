/**
 * Calls that append to one JSON stream without a condition become one append, with one producer.
 * A call can join only while that append waits in the queue of shared requests. So a client that
 * shares none, such as one whose credential differs by caller, joins nothing.
 */

import { formatOffset } from "../codec.js"
import type { Endpoint } from "../endpoint.js"
import { HeadwaterError, hasStatus } from "../errors.js"
import type { Bytes } from "../frames.js"
import { isTemporary } from "../http/retry.js"
import type { Session } from "../session.js"
import { onAbort, standardController, throwIfAborted, unlessAborted } from "../signals.js"
import { type AppendRequest, append } from "./append.js"
import type { Producer } from "./producer.js"
import { type Appended, MAX_SHARED_BYTES } from "./shared-append.js"

interface Call {
  messages: Bytes[]
  /** How far its messages move the offset. */
  length: number
  signal?: AbortSignal
  resolve: (offset: string | Promise<string>) => void
  reject: (error: unknown) => void
}

/** For each client and stream, the append that further calls can join. */
const joinable = new WeakMap<Session, Map<string, JoinedAppend>>()

/** Like `append`, and returns the offset after the messages. */
export function appendOrJoin(
  endpoint: Endpoint<unknown>,
  messages: Bytes[],
  request: Pick<AppendRequest, "expectOffset" | "expectRecord" | "signal">,
  key?: Producer,
): Promise<string> {
  const { connection, path, codec, pin } = endpoint
  const { expectOffset, expectRecord, signal } = request
  const open = joinable.get(connection) ?? new Map<string, JoinedAppend>()
  joinable.set(connection, open)
  const hasCondition = (key ?? pin ?? expectOffset ?? expectRecord) !== undefined
  if (hasCondition || !codec.isJson || messages.length === 0) {
    // Later calls do not overtake this one.
    open.delete(path.encoded)
    return append(endpoint, messages, request, key).then(offsetOf)
  }
  throwIfAborted(signal)
  const offset = new Promise<string>((resolve, reject) => {
    const call = { messages, length: codec.lengthOf(messages), signal, resolve, reject }
    if (open.get(path.encoded)?.join(call, codec.contentType)) return
    const joined: JoinedAppend = new JoinedAppend(endpoint, () => {
      if (open.get(path.encoded) === joined) open.delete(path.encoded)
    })
    open.set(path.encoded, joined)
    void joined.send(call)
  })
  return unlessAborted(offset, signal)
}

const offsetOf = ({ offset }: Appended): string => offset

class JoinedAppend {
  readonly #endpoint: Endpoint<unknown>
  /** Keeps further calls out. */
  readonly #close: () => void
  /** The calls that are not cancelled, and those of them that the last request had. */
  readonly #calls = new Set<Call>()
  #sent: Call[] = []
  readonly #messages: Bytes[] = []
  #length = 0
  /** Aborted when all calls are cancelled, which cannot happen if the first has no signal. */
  #requests?: AbortController
  readonly #stopListening: (() => void)[] = []
  #wasRetried = false

  constructor(endpoint: Endpoint<unknown>, close: () => void) {
    this.#endpoint = endpoint
    this.#close = close
  }

  join(call: Call, contentType: string): boolean {
    const hasRoom = this.#length + call.length <= MAX_SHARED_BYTES
    if (!hasRoom || contentType !== this.#endpoint.codec.contentType) return false
    this.#add(call)
    return true
  }

  async send(first: Call): Promise<void> {
    if (first.signal) this.#requests = standardController()
    this.#add(first)
    const request = {
      signal: this.#requests?.signal,
      beforeSend: () => this.#dropCancelled(),
      isJoined: () => this.#calls.size > 1,
      onRetry: () => {
        this.#wasRetried = true
      },
    }
    try {
      this.#resolve(await append(this.#endpoint, this.#messages, request))
    } catch (error) {
      this.#close()
      const sendsEach = this.#sent.length > 1 && this.#canBeOfOneCall(error)
      for (const { messages, signal, resolve, reject } of this.#calls) {
        if (sendsEach) resolve(append(this.#endpoint, messages, { signal }).then(offsetOf))
        else reject(error)
      }
    }
    for (const stop of this.#stopListening) stop()
  }

  #add(call: Call): void {
    this.#calls.add(call)
    this.#length += call.length
    for (const message of call.messages) this.#messages.push(message)
    if (call.signal) this.#stopListening.push(onAbort(call.signal, () => this.#cancel(call)))
  }

  #cancel(call: Call): void {
    this.#calls.delete(call)
    if (this.#calls.size > 0) return
    this.#close()
    this.#requests?.abort(call.signal?.reason)
  }

  /** A retry may have fewer messages: it has the same producer, so the server stores one attempt. */
  #dropCancelled(): void {
    this.#close()
    this.#sent = [...this.#calls]
    this.#messages.length = 0
    for (const call of this.#sent) for (const message of call.messages) this.#messages.push(message)
  }

  /** A duplicate has the tail as its offset, and other servers do not count bytes. */
  #resolve({ offset, incarnation, isDuplicate, records }: Appended): void {
    const hasAll = records && records.next - records.start === this.#messages.length
    const isExact = hasAll && incarnation && !isDuplicate
    let rest = this.#sent.reduce((sum, { length }) => sum + length, 0)
    for (const { length, resolve } of this.#sent) {
      rest -= length
      resolve(isExact && rest > 0 ? formatOffset(Number(offset) - rest) : offset)
    }
  }

  /**
   * Whether a message or the total size can have caused this refusal, and nothing is stored.
   * The server would have refused earlier attempts too, but a proxy may have let one through.
   */
  #canBeOfOneCall(error: unknown): boolean {
    if (!(error instanceof HeadwaterError) || isTemporary(error)) return false
    return error.code.startsWith("HTTP_4") ? !this.#wasRetried : hasStatus(error, 400, 413)
  }
}
