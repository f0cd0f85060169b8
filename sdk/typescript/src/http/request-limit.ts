/** Limits the open requests of a client whose calls cannot share them. */

import { unreachable } from "../errors.js"
import { unlessAborted } from "../signals.js"
import { isTemporary } from "./retry.js"

/** As many as shared appends open while the server stalls. */
const MAX_OPEN_REQUESTS = 32

const BUCKET_OF_PATH = /^(?:\/ds|\/-\/(?!keys\/)[^/]+)?\/([^/]*)/

interface Queue {
  open: number
  /** Each function starts one request. They are in the order of their calls. */
  waiting: Set<() => void>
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

  constructor(timeoutMs: number) {
    this.#timeoutMs = timeoutMs
  }

  /** Calls `send` in the caller's async context, once it is its turn. */
  async run<R>(
    path: string,
    { method = "GET", signal }: { method?: string; signal?: AbortSignal },
    send: () => Promise<R>,
  ): Promise<R> {
    const isRead = /^(GET|HEAD)$/i.test(method) || path.startsWith("/-/read")
    const name = `${isRead ? "read" : "write"} ${BUCKET_OF_PATH.exec(path)?.[1]}`
    const queue = this.#queues.get(name) ?? { open: 0, waiting: new Set(), completed: 0 }
    this.#queues.set(name, queue)
    if (queue.open < MAX_OPEN_REQUESTS) queue.open++
    else await this.#wait(name, queue, signal)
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
  async #wait(name: string, queue: Queue, signal?: AbortSignal): Promise<void> {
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
    queue.waiting.add(start)
    try {
      await unlessAborted(turn, signal)
    } catch (error) {
      // Its turn may have come together with the failure.
      if (!queue.waiting.delete(start)) this.#passOn(name, queue)
      throw error
    } finally {
      clearInterval(timer)
    }
  }

  #passOn(name: string, queue: Queue): void {
    const [start] = queue.waiting
    if (start) {
      queue.waiting.delete(start)
      start()
    } else if (--queue.open === 0) {
      this.#queues.delete(name)
    }
  }
}
