/**
 * A client stores a stream's appends, and its close, in the order of the calls.
 *
 * The calls wait in a queue. The first one, the leader, sends a round for itself and for the calls
 * behind it, and retries it. When the leader has ended, the next call that has no result leads.
 */

import { hasStatus } from "../errors.js"
import { type CallerToken, TokenFailure } from "../http/credential.js"
import { isTemporary } from "../http/retry.js"
import { endOfRetries } from "../http/short-wait.js"
import { afterPendingIo, isolatesRequests } from "../runtime.js"
import type { Session } from "../session.js"
import { throwIfAborted, unlessAborted } from "../signals.js"
import { append } from "./append.js"
import { type Call, leave, nextRound, type Outcome, sendRound } from "./round.js"
import { MAX_REQUEST_APPENDS } from "./shared-append.js"

interface Waiting extends Call {
  calledAt: number
  retryForMs: number
  /** The offset after the call's messages, or the error that ends it. */
  result?: Outcome
  /** Tells the call that it has its result, or that it leads. */
  wake?: () => void
}

/** Both maps have entries only for the streams that have a call. */
interface Order {
  queues: Map<string, Queue>
  /** Each resolves when a stream's latest call, and all earlier ones, have entered their queues. */
  admissions: Map<string, Promise<void>>
}

const orders = new WeakMap<Session, Order>()

/** Stores the call after the earlier ones, and returns an offset after its messages. */
export function appendInOrder(call: Call): Promise<string> {
  const { connection, path } = call.endpoint
  const { root, lease } = connection
  const hasOneCaller = connection.sharesAppends
  if (!hasOneCaller && (isolatesRequests || !connection.asksEachCaller)) return appendAtOnce(call)
  const order = orders.get(root) ?? { queues: new Map(), admissions: new Map() }
  orders.set(root, order)
  const retryForMs = call.request.retryForMs ?? connection.retryForMs
  const calledAt = performance.now()
  const retriedUntil = endOfRetries(retryForMs, calledAt)
  const waiting: Waiting = { calledAt, retryForMs, retriedUntil, ...call }
  // Neither a lease nor a token has a line break.
  const stream = `${lease ?? ""}\n${path.name}`
  return hasOneCaller ? enter(order, `\n${stream}`, waiting) : admit(order, stream, waiting)
}

/** Stores the call without waiting for others, and without holding them up. */
export async function appendAtOnce({ endpoint, messages, request, key }: Call): Promise<string> {
  return (await append(endpoint, messages, request, key)).offset
}

/** Each token has its own queue. Token functions can return in any order, so the calls take turns. */
async function admit(order: Order, stream: string, call: Waiting): Promise<string> {
  const { connection } = call.endpoint
  const { signal } = call.request
  const earlier = order.admissions.get(stream)
  let admitNext: (after?: Promise<void>) => void = () => {}
  const admission = new Promise<void>((resolve) => {
    admitNext = resolve
  })
  order.admissions.set(stream, admission)
  void admission.then(() => {
    if (order.admissions.get(stream) === admission) order.admissions.delete(stream)
  })
  try {
    const caller = await connection.retry(call.request, () => connection.askCaller(signal))
    if (earlier) await unlessAborted(earlier, signal)
    if (!caller.token && connection.mayAddCredential) return appendAtOnce(call)
    return enter(order, `${caller.token ?? ""}\n${stream}`, call, caller)
  } finally {
    admitNext(earlier)
  }
}

function enter({ queues }: Order, name: string, call: Waiting, caller?: CallerToken) {
  const existing = queues.get(name)
  if (existing) return existing.run(call)
  const remove = () => queues.get(name) === queue && queues.delete(name)
  const queue: Queue = new Queue(remove, caller)
  queues.set(name, queue)
  // A Worker's cancelled request never settles, and would block the stream for all others. Only
  // the calls of one turn are sure to belong to one request.
  if (isolatesRequests) queueMicrotask(remove)
  return queue.run(call)
}

/** The calls of one stream, lease and token. */
class Queue {
  /** The calls that have no result, in their order. */
  readonly #calls = new Set<Waiting>()
  readonly #remove: () => void
  #leader?: Waiting
  /** The token of all calls, if the client asks each caller for one. */
  #callerToken?: CallerToken
  /** The calls of the last round that can be retried, with their errors. */
  readonly #failures = new Map<Waiting, unknown>()
  /** Shrinks while rounds are refused as a whole, until the call that causes this is alone. */
  #maxCalls = MAX_REQUEST_APPENDS
  /** Whether another call has waited while the present leader was leading. */
  #hadSeveralCalls = false

  constructor(remove: () => void, callerToken?: CallerToken) {
    this.#remove = remove
    this.#callerToken = callerToken
  }

  async run(call: Waiting): Promise<string> {
    const { signal } = call.request
    this.#calls.add(call)
    this.#leader ??= call
    try {
      // The leader waits for a moment too, so that the other calls of its task share its round.
      await (this.#leader === call ? undefined : unlessAborted(this.#waitForTurn(call), signal))
      if (!call.result) {
        const retryForMs = call.calledAt + call.retryForMs - performance.now()
        const attempt = (isRetry: boolean) => this.#lead(call, isRetry)
        await call.endpoint.connection.retry({ signal, retryForMs }, attempt)
      }
    } finally {
      this.#calls.delete(call)
      leave(call)
      if (this.#leader === call) this.#handOver()
    }
    if (call.result?.status === "fulfilled") return call.result.value
    throw call.result?.reason
  }

  #waitForTurn(call: Waiting): Promise<void> {
    this.#hadSeveralCalls = true
    return new Promise((wake) => {
      call.wake = wake
    })
  }

  #handOver(): void {
    const wakeNext = () => {
      const [next] = this.#calls
      this.#leader = next
      this.#hadSeveralCalls = this.#calls.size > 1
      if (next) next.wake?.()
      else this.#remove()
    }
    // The callers of a round tend to append again, and can then share the next one.
    if (this.#hadSeveralCalls) (afterPendingIo ?? queueMicrotask)(wakeNext)
    else wakeNext()
  }

  /** One attempt of the leader. It throws a failure that may be retried. */
  async #lead(leader: Waiting, isRetry: boolean): Promise<void> {
    const { signal } = leader.request
    // If the call has failed in the previous leader's round, its retry is not due yet.
    if (!isRetry && this.#failures.has(leader)) throw this.#failures.get(leader)
    while (!leader.result) {
      if (this.#callerToken && this.#failures.size > 0) await this.#renewToken(leader)
      throwIfAborted(signal)
      const round = nextRound(this.#calls, this.#maxCalls)
      this.#failures.clear()
      const outcomes = await sendRound(round, { signal, callerToken: this.#callerToken })
      // The next leader repeats the round of a cancelled one.
      throwIfAborted(signal)
      this.#settle(round, outcomes)
      if (this.#failures.has(leader)) throw this.#failures.get(leader)
    }
  }

  async #renewToken({ endpoint, request }: Waiting): Promise<void> {
    // Callers without a token can be different users, of whom only the leader has signed in since.
    if (!this.#callerToken?.token && this.#calls.size > 1) return
    this.#callerToken = await endpoint.connection.askCaller(request.signal)
  }

  /** A call without an outcome is sent again at once, in a smaller round. */
  #settle(round: Waiting[], outcomes: (Outcome | undefined)[]): void {
    const lastStored = outcomes.map((outcome) => outcome?.status).lastIndexOf("fulfilled")
    if (outcomes.includes(undefined)) this.#maxCalls = Math.ceil(round.length / 2)
    else if (lastStored >= 0) this.#maxCalls = Math.min(2 * this.#maxCalls, MAX_REQUEST_APPENDS)
    for (const [index, call] of round.entries()) {
      const outcome = outcomes[index]
      if (!outcome) continue
      // The server can refuse one key for now, and store later calls. A retry would follow those.
      const keepsPlace = outcome.status === "rejected" && index > lastStored
      if (keepsPlace && (isTemporary(outcome.reason) || call.retryForMs === Infinity)) {
        this.#failures.set(call, outcome.reason)
      } else this.#finish(call, outcome)
    }
    const [failure] = this.#failures.values()
    if (isTemporary(failure) && !hasStatus(failure, 429)) this.#endOverdueCalls(failure)
  }

  /** In an outage, a call does not wait beyond its own time for those before it. */
  #endOverdueCalls(failure: unknown): void {
    const reason = failure instanceof TokenFailure ? failure.final : failure
    const now = performance.now()
    for (const call of this.#calls) {
      // A call without retries waits as long for its attempt as it would for a response.
      const limitMs = call.retryForMs || call.endpoint.connection.timeoutMs
      if (call !== this.#leader && now >= call.calledAt + limitMs) {
        this.#finish(call, { status: "rejected", reason })
      }
    }
  }

  #finish(call: Waiting, result: Outcome): void {
    this.#calls.delete(call)
    call.result = result
    call.wake?.()
  }
}
