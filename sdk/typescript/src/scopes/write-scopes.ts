/** Shares streams with a user, through the user's scope stream. */

import type { CallOptions } from "../http/connection.js"
import { isolatesRequests } from "../runtime.js"
import type { Session } from "../session.js"
import { throwIfAborted } from "../signals.js"
import { Stream } from "../stream.js"
import { attempt } from "./attempt.js"
import { ScopeQueue } from "./queue.js"

/**
 * What a user may do with one stream, or with all streams whose names have a prefix. Names are
 * literal, and have no bucket: it is that of the scope stream. Under `/v1/stream`, they are paths
 * there, such as `orders/7`.
 */
export type Share = (
  | {
      /** The name of the stream, such as `doc-7`. */
      stream: string
      /** A share has either `stream` or `prefix`. */
      prefix?: undefined
    }
  | {
      /** The beginning of the names, such as `project-3.`. */
      prefix: string
      /** A share has either `stream` or `prefix`. */
      stream?: undefined
    }
) & {
  /** What the user may do. A share without actions is left out. */
  actions: readonly ("read" | "append" | "create" | "delete" | "publish" | "snapshot")[]
}

/** Only streams with unfinished calls have an entry. */
const queues = new WeakMap<Session, Map<string, ScopeQueue>>()

/**
 * Replaces the list in a user's scope stream, which it creates if needed. Call it after each commit
 * that changes the user's rights. It resolves only when a list that was loaded after the call began
 * is stored. After an error or a cancellation, call it again.
 *
 * `load` returns all of the user's `scopes`. Further members are stored as they are. It runs again
 * if another writer came first, and concurrent calls for one stream share the newest caller's
 * `load`. So each run must read the latest committed data, not a cache, a replica or an open
 * transaction's snapshot. It must not depend on the current request.
 *
 * If `load` throws, returns no `scopes` array, or has a string as an entry, nothing is stored.
 * No other flaw blocks a removal. The call stores what it can, and then throws:
 *
 * - `TypeError`: an entry was left out, for example for an unknown action or an empty name.
 * - `RangeError`: the list exceeds 256 KiB. Further members were left out, then the last scopes.
 * - Status 507: there was no room. If the list takes a right away, the stream was deleted, so the
 *   user has no shares. Otherwise nothing has changed.
 *
 * @example
 * ```ts
 * import { writeScopes } from "headwater-client"
 *
 * await writeScopes(bucket.stream("scopes.ada"), async () => ({
 *   scopes: [
 *     { stream: "doc-7", actions: ["read", "append"] },
 *     { prefix: "project-3.", actions: ["read"] },
 *   ],
 *   titles: { "doc-7": "Plan" },
 * }))
 * ```
 */
export async function writeScopes<T, List extends { scopes: readonly Share[] }>(
  stream: Stream<T>,
  load: () => List | PromiseLike<List>,
  { signal }: CallOptions = {},
): Promise<void> {
  throwIfAborted(signal)
  const { connection, path } = stream.endpoint
  // The list belongs to the name, whatever incarnation or content type the handle has.
  const byName = new Stream(connection, decodeURIComponent(path.encoded), {})
  return queueOf(connection, path.name).write((signal) => attempt(byName, load, signal), signal)
}

function queueOf(session: Session, name: string): ScopeQueue {
  if (isolatesRequests || session.credentialVaries) return new ScopeQueue()
  const byName = queues.get(session) ?? new Map<string, ScopeQueue>()
  queues.set(session, byName)
  const queue: ScopeQueue =
    byName.get(name) ?? new ScopeQueue(() => byName.get(name) === queue && byName.delete(name))
  byName.set(name, queue)
  return queue
}
