/** Writes that the server refuses once a pool's lease has ended. */

import { hasCode } from "./errors.js"
import { routeOf } from "./http/forms.js"
import type { Session } from "./session.js"
import { SharedAppends } from "./write/shared-append.js"

const STREAM_WRITE = /^(PUT|POST|PATCH|DELETE) (stream|\/-\/append)/

/** What writes tell the worker that has their lease. */
export interface HeldLease {
  /** The writers that have got messages since the last acknowledgement. */
  readonly writers: Set<{ flush(): Promise<void> }>
  lose(reason: unknown): void
}

/** The leases of this program's workers. A handler may write through another client. */
export const heldLeases = new Map<string | undefined, HeldLease>()

/**
 * A view of the session that adds the lease to each write to streams, so no caller can forget it.
 * It has its own queue of appends, because a lease covers a whole request.
 */
export function leasedSession({ root }: Session, lease: string | undefined): Session {
  if (!lease || typeof lease !== "string") {
    throw new TypeError("withLease takes batch.lease, which only a pool gives")
  }
  const { send, open } = root
  const own: Partial<Session> = {
    lease,
    // Unlike the other methods, these run on the view, and so call its `attempt`.
    send,
    open,
    async attempt(path, request, consume, retriedUntil) {
      if (STREAM_WRITE.test(routeOf(request.method ?? "GET", path))) {
        // In place, because a copy would call the getters of the request too early.
        request.headers = { ...request.headers, "stream-lease": lease }
      }
      try {
        return await root.attempt(path, request, consume, retriedUntil)
      } catch (error) {
        if (hasCode(error, "FENCED")) heldLeases.get(lease)?.lose(error)
        throw error
      }
    },
  }
  const view = new Proxy(root, {
    get(_, name: keyof Session) {
      const value = own[name] ?? root[name]
      return typeof value === "function" && !own[name] ? value.bind(root) : value
    },
  })
  Object.assign(own, { appends: new SharedAppends(view, root.suspended) })
  return view
}
