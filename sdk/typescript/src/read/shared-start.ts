/** Live readers that begin with the last message share their first request, `POST /-/read`. */

import { jsonBody } from "../codec.js"
import type { Endpoint } from "../endpoint.js"
import { isTimeout, refusal } from "../errors.js"
import type { Connection, Request } from "../http/connection.js"
import { readJson } from "../http/incoming.js"
import { isTemporary } from "../http/retry.js"
import { nameStream } from "../http/stream-errors.js"
import type { Suspensions } from "../http/suspensions.js"
import type { StreamPath } from "../path.js"
import { afterPendingIo, isolatesRequests, mayBeBackend } from "../runtime.js"
import { onAbort, standardController, unlessAborted } from "../signals.js"
import { copyJson, type Entry } from "./entry.js"
import { MAX_STREAMS } from "./shared-read.js"

/** The last byte of a JSON stream belongs to its last message. */
const LAST_MESSAGE = "tail-1"
/** A page can mount its components in several tasks. */
const GATHER_MS = 10
/** A route may never answer a request that it does not know. */
const TIMEOUT_MS = 5000

interface Reader {
  id: string
  resolve: (entry?: Entry) => void
}

/** The readers of one request. */
interface Group {
  readers: Set<Reader>
  /** Aborted when the last reader has left. */
  request: AbortController
}

const suspensionOf = (scope: string): string => `/-/read${scope} for last messages`

const startsOf = new WeakMap<Connection, SharedStarts>()

/** The entry with the last message, if a shared request has returned it. */
export async function sharedStart<T>(endpoint: Endpoint<T>, { pin, signal }: Request) {
  const { root } = endpoint.connection
  const starts = startsOf.get(root) ?? new SharedStarts(root, root.suspended)
  startsOf.set(root, starts)
  const entry = await starts.lastMessage(endpoint.path, signal)
  if (entry?.code === "STREAM_NOT_FOUND" && !pin?.incarnation) {
    throw nameStream(refusal(entry.status, entry.code, entry.detail ?? ""), endpoint.path.name)
  }
  const isComplete = entry?.status === 200 && entry.up_to_date && !entry.encoding
  return isComplete && pin?.matches(entry.incarnation) ? entry : undefined
}

class SharedStarts {
  readonly #connection: Connection
  readonly #suspended: Suspensions
  /** By scope, the group that further readers can join. */
  readonly #groups = new Map<string, Group>()

  constructor(connection: Connection, suspended: Suspensions) {
    this.#connection = connection
    this.#suspended = suspended
  }

  /** The entry of a stream from its last message on. Undefined if it needs a request of its own. */
  async lastMessage({ scope, id }: StreamPath, signal?: AbortSignal): Promise<Entry | undefined> {
    const separatesReaders = this.#connection.credentialVaries || isolatesRequests
    if (separatesReaders || this.#suspended.has(suspensionOf(scope))) return undefined
    const { readers, request } = this.#groupFor(scope)
    const reader: Reader = { id, resolve() {} }
    const entry = new Promise<Entry | undefined>((resolve) => {
      reader.resolve = resolve
    })
    readers.add(reader)
    const remove = onAbort(signal, () => {
      readers.delete(reader)
      if (readers.size === 0) request.abort()
    })
    return unlessAborted(entry, signal).finally(remove)
  }

  #groupFor(scope: string): Group {
    const open = this.#groups.get(scope)
    if (open && !open.request.signal.aborted && open.readers.size < MAX_STREAMS) return open
    const group: Group = { readers: new Set(), request: standardController() }
    this.#groups.set(scope, group)
    this.#schedule(() => void this.#send(scope, group))
    return group
  }

  /** In a backend, other tasks may act for other users: see `Connection.sharesLoads`. */
  #schedule(send: () => void): void {
    if (!mayBeBackend()) setTimeout(send, GATHER_MS)
    else if (this.#connection.sharesLoads && afterPendingIo) afterPendingIo(send)
    else queueMicrotask(send)
  }

  async #send(scope: string, group: Group): Promise<void> {
    if (this.#groups.get(scope) === group) this.#groups.delete(scope)
    const { readers, request } = group
    const entries = readers.size > 1 ? await this.#read(scope, readers, request.signal) : undefined
    const served = new Set<string>()
    for (const { id, resolve } of readers) {
      const entry = entries?.get(id)
      // Each reader may change its messages.
      resolve(served.has(id) ? copyJson(entry) : entry)
      served.add(id)
    }
  }

  /** One attempt. After a failure, each reader's own request gets the retries, or the error. */
  async #read(
    scope: string,
    readers: Set<Reader>,
    signal: AbortSignal,
  ): Promise<Map<string, Entry> | undefined> {
    const positions = [...readers].map(({ id }) => [id, LAST_MESSAGE])
    const body = jsonBody({ streams: Object.fromEntries(positions) })
    const request = { method: "POST", firstChunkMs: TIMEOUT_MS, signal, ...body }
    const consume = readJson<{ streams: Entry[] }>
    try {
      const { streams } = await this.#connection.attempt(`/-/read${scope}`, request, consume)
      return new Map(streams.map((entry) => [entry.stream, entry]))
    } catch (error) {
      const willFailAgain = !isTemporary(error) || isTimeout(error)
      if (willFailAgain && !signal.aborted) this.#suspended.add(suspensionOf(scope))
      return undefined
    }
  }
}
