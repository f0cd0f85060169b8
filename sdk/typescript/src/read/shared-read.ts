/** The live readers of a bucket share one connection, `POST /-/read`. Those with times share another. */

import { jsonBody } from "../codec.js"
import { hasStatus } from "../errors.js"
import type { Connection, Request } from "../http/connection.js"
import type { LiveRequests } from "../http/live-requests.js"
import { RequestLimit } from "../http/request-limit.js"
import type { Suspensions } from "../http/suspensions.js"
import type { StreamPath } from "../path.js"
import { isolatesRequests } from "../runtime.js"
import { childController, onAbort } from "../signals.js"
import { copyJson, type Entry } from "./entry.js"
import { Follower } from "./follower.js"
import type { Position } from "./positions.js"

/** The server's limit for one request. */
export const MAX_STREAMS = 1000
/**
 * Hundreds of entries can fail at once. If their readers all sent a request, an append would wait
 * behind them for one of a browser's six connections.
 */
const MAX_REQUESTS_AFTER_FAILURE = 8
/** A new stream needs a new request with all streams, so those that join in this time share one. */
const reopenDelayMs = (streams: number) => 20 + streams / 4

/** A route with this suffix has its own connections, and its own suspension. */
const WITH_TIMES = "?times"

/** Where the connection is in one stream. Its followers are there, or further. */
interface Cursor extends Position {
  followers: Set<Follower>
}

export class SharedReads {
  readonly #live: LiveRequests
  readonly #suspended: Suspensions
  readonly #groups = new Map<string, Group[]>()
  /** Each reader gets a group of its own, whose requests all start in that reader's context. */
  readonly #separatesReaders: boolean
  readonly #afterFailure: RequestLimit

  constructor(live: LiveRequests, suspended: Suspensions, connection: Connection) {
    this.#separatesReaders = connection.credentialVaries || isolatesRequests
    this.#afterFailure = new RequestLimit(connection.timeoutMs, MAX_REQUESTS_AFTER_FAILURE)
    this.#live = live
    this.#suspended = suspended
  }

  /**
   * Yields the entries behind a position. Ends if the reader has to send a request of its own,
   * which gets the messages or the error that this connection does not give it.
   * If its entry has failed, `onFailure` gets the limit for that request.
   */
  async *follow(
    path: StreamPath,
    position: Position,
    { signal, onRetry, query }: Request,
    onFailure?: (limit: RequestLimit) => void,
  ) {
    const route = `/-/read${path.scope}${query?.times ? WITH_TIMES : ""}`
    if (this.#suspended.has(route) || signal?.aborted) return
    const group = this.#groupFor(route, path.id)
    const follower = new Follower(position.offset, () => group.leave(path.id, follower), onRetry)
    // The caller may be busy with a batch when the signal comes, and never ask for the next one.
    const remove = onAbort(signal, follower.release)
    try {
      group.join(path.id, position, follower)
      yield* follower.entries(signal)
      if (follower.hasFailed && !this.#separatesReaders) onFailure?.(this.#afterFailure)
    } finally {
      remove()
      follower.release()
    }
  }

  #groupFor(route: string, id: string): Group {
    if (this.#separatesReaders) return this.#newGroup(route, () => {})
    const groups = this.#groups.get(route) ?? []
    const found = groups.find((group) => group.has(id)) ?? groups.find((group) => group.hasRoom)
    if (found) return found
    const group = this.#newGroup(route, () => {
      groups.splice(groups.indexOf(group), 1)
      if (groups.length === 0) this.#groups.delete(route)
    })
    groups.push(group)
    this.#groups.set(route, groups)
    return group
  }

  #newGroup(route: string, onEmpty: () => void): Group {
    const path = route.replace(WITH_TIMES, "")
    return new Group({
      times: path !== route,
      answers: (current) => this.#live.answers(path, current),
      onRefusal: () => this.#suspended.add(route),
      onEmpty,
    })
  }
}

interface GroupOwner {
  times: boolean
  answers: (current: () => Request) => AsyncIterable<{ streams: Entry[] }>
  onRefusal: () => void
  onEmpty: () => void
}

/** The streams of one connection. */
class Group {
  readonly #owner: GroupOwner
  readonly #cursors = new Map<string, Cursor>()
  #running?: AbortController
  #reopening?: ReturnType<typeof setTimeout>
  #openedAt = -Infinity
  #hasAnswered = false

  constructor(owner: GroupOwner) {
    this.#owner = owner
  }

  get hasRoom(): boolean {
    return this.#cursors.size < MAX_STREAMS
  }

  has(id: string): boolean {
    return this.#cursors.has(id)
  }

  join(id: string, { offset, incarnation }: Position, follower: Follower): void {
    const cursor = this.#cursors.get(id)
    if (!cursor) {
      this.#cursors.set(id, { offset, incarnation, followers: new Set([follower]) })
      this.#reopenSoon()
    } else if (cursor.incarnation === incarnation && Number(cursor.offset) <= Number(offset)) {
      cursor.followers.add(follower)
    } else {
      follower.release()
    }
  }

  leave(id: string, follower: Follower): void {
    const followers = this.#cursors.get(id)?.followers
    if (!followers?.delete(follower) || followers.size > 0) return
    this.#cursors.delete(id)
    if (this.#cursors.size > 0) return
    clearTimeout(this.#reopening)
    this.#running?.abort()
    this.#owner.onEmpty()
  }

  #followers(): Follower[] {
    return [...this.#cursors.values()].flatMap(({ followers }) => [...followers])
  }

  #reopenSoon() {
    const delayMs = this.#openedAt + reopenDelayMs(this.#cursors.size) - performance.now()
    this.#reopening ??= setTimeout(() => this.#run(), Math.max(delayMs, 0))
  }

  async #run() {
    this.#running?.abort()
    this.#running = childController()
    this.#reopening = undefined
    this.#openedAt = performance.now()
    const { signal } = this.#running
    // A stream that leaves and joins again has a new cursor, which this request does not move.
    let requested = new Map<string, Cursor>()
    const current = () => {
      this.#releaseIdle()
      requested = new Map(this.#cursors)
      return this.#request(signal)
    }
    try {
      for await (const { streams } of this.#owner.answers(current)) {
        signal.throwIfAborted()
        this.#hasAnswered = true
        if (streams.length === 0) this.#releaseIdle()
        for (const entry of streams) this.#deliver(entry, requested.get(entry.stream))
      }
    } catch {
      if (signal.aborted) return
      this.#owner.onRefusal()
      for (const follower of this.#followers()) follower.release()
    }
  }

  #request(signal: AbortSignal): Request {
    const streams = [...this.#cursors].map(([id, { offset, incarnation }]) => [
      id,
      { offset, incarnation },
    ])
    return {
      method: "POST",
      query: { times: this.#owner.times },
      ...jsonBody({ streams: Object.fromEntries(streams) }),
      signal,
      retryForMs: Infinity,
      isOptional: true,
      // Each reader has begun with a request of its own.
      isReconnect: true,
      onRetry: (error) => {
        // A proxy withholds the body, so the readers need requests of their own.
        if (hasStatus(error, 408) && !this.#hasAnswered) throw error
        for (const follower of this.#followers()) follower.reportRetry(error)
      },
    }
  }

  #deliver(entry: Entry, cursor?: Cursor) {
    if (!cursor?.followers.size) {
      if (entry.messages.length > 0 && this.#cursors.size > 0) this.#reopenSoon()
      return
    }
    const start = cursor.offset
    // A stream that is not created yet has the status 404, and the offset -1.
    const isRefused = entry.status !== 200 && !(start === "-1" && entry.next_offset === start)
    const hasFailed = isRefused || (entry.beyond_tail === true && !cursor.incarnation)
    if (!hasFailed) cursor.offset = entry.next_offset
    for (const [index, follower] of [...cursor.followers].entries()) {
      follower.hasFailed = hasFailed
      if (hasFailed) follower.release()
      // Each reader may change its messages.
      else follower.offer(index === 0 ? entry : copyJson(entry), start)
    }
  }

  #releaseIdle() {
    for (const follower of this.#followers()) if (follower.isIdle) follower.release()
  }
}
