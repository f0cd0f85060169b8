/** Limits the open requests of calls that cannot share one. */

import { unreachable } from "../errors.js"
import { unlessAborted } from "../signals.js"
import type { MaybeToken } from "./credential.js"
import { isTemporary } from "./retry.js"

/** Shared appends open as many requests while the server stalls. */
const MAX_OPEN_REQUESTS = 32

const BUCKET_OF_PATH = /^(?:\/ds|\/-\/(?!keys\/)[^/]+)?\/([^/]*)/

interface Call {
  method?: string
  token: MaybeToken
  signal?: AbortSignal
}

type Start = () => void

/** The tokens take turns, so that one user's backlog does not delay the other users. */
class Waiting {
  readonly #byToken = new Map<MaybeToken, Set<Start>>()

  add(token: MaybeToken, start: Start): void {
    this.#byToken.set(token, (this.#byToken.get(token) ?? new Set<Start>()).add(start))
  }

  delete(token: MaybeToken, start: Start): boolean {
    const starts = this.#byToken.get(token)
    if (!starts?.delete(start)) return false
    if (starts.size === 0) this.#byToken.delete(token)
    return true
  }

  takeNext(): Start | undefined {
    const [first] = this.#byToken
    if (!first) return undefined
    const [token, starts] = first
    const [start] = starts
    // This moves the token to the end.
    this.#byToken.delete(token)
    this.#byToken.set(token, starts)
    if (start) this.delete(token, start)
    return start
  }
}

interface Queue {
  open: number
  waiting: Waiting
  /** Counts the requests that have ended without a sign of an outage. */
  completed: number
}

/**
 * Each bucket has one queue for reads and one for writes. So a bucket that stalls delays no other,
 * and no read waits for a commit.
 */
export class RequestLimit {
  readonly #queues = new Map<string, Queue>()
  readonly #timeoutMs: number
  readonly #maxOpen: number

  constructor(timeoutMs: number, maxOpen = MAX_OPEN_REQUESTS) {
    this.#timeoutMs = timeoutMs
    this.#maxOpen = maxOpen
  }

  /** Calls `send` in the caller's async context, once it is its turn. */
  async run<R>(path: string, call: Call, send: () => Promise<R>): Promise<R> {
    const { method = "GET", signal } = call
    const isRead = /^(GET|HEAD)$/i.test(method) || path.startsWith("/-/read")
    const name = `${isRead ? "read" : "write"} ${BUCKET_OF_PATH.exec(path)?.[1]}`
    const queue = this.#queues.get(name) ?? { open: 0, waiting: new Waiting(), completed: 0 }
    this.#queues.set(name, queue)
    if (queue.open < this.#maxOpen) queue.open++
    else await this.#wait(name, queue, call)
    try {
      const result = await send()
      queue.completed++
      return result
    } catch (error) {
      if (!isTemporary(error) && !signal?.aborted) queue.completed++
      throw error
    } finally {
      this.#passOn(name, queue)
    }
  }

  /** Fails if no request completes within the timeout. A long queue that moves does not fail. */
  async #wait(name: string, queue: Queue, { token, signal }: Call): Promise<void> {
    let start = () => {}
    let timer: ReturnType<typeof setInterval> | undefined
    const turn = new Promise<void>((resolve, reject) => {
      start = resolve
      let { completed } = queue
      timer = setInterval(() => {
        if (completed === queue.completed) reject(unreachable("earlier requests get no response"))
        completed = queue.completed
      }, this.#timeoutMs)
    })
    queue.waiting.add(token, start)
    try {
      await unlessAborted(turn, signal)
    } catch (error) {
      // Its turn may have come together with the failure.
      if (!queue.waiting.delete(token, start)) this.#passOn(name, queue)
      throw error
    } finally {
      clearInterval(timer)
    }
  }

  #passOn(name: string, queue: Queue): void {
    const start = queue.waiting.takeNext()
    if (start) start()
    else if (--queue.open === 0) this.#queues.delete(name)
  }
}
