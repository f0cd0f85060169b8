/** The cursors of subscriptions, as the server has them now. */

import { type StreamName, subscriptionPath } from "./paths"
import { request } from "./session"
import type { LinkedStream, Subscription } from "./types"

/** One stream in one subscription. */
export interface CursorName {
  subscription: string
  stream: StreamName
}

/** The most streams that the server lists at once. */
export const STREAMS_MAX = 1000

/** The server delays a stream of a pool, and counts it as failing, from this attempt on. */
export const FAILING_ATTEMPT = 3

const LAST_CHARACTER = "\u{10ffff}"

export const ackedOffset = (link: LinkedStream): number => Math.max(0, Number(link.acked_offset))

export const isFailing = ({ has_pending, attempt = 1, last_error }: LinkedStream): boolean =>
  has_pending && (attempt >= FAILING_ATTEMPT || !!last_error)

/** The handler has thrown `RetryAfter`. Only its text, which all packages share, tells that. */
export const isPostponed = ({ last_error }: LinkedStream): boolean =>
  !!last_error?.includes("the handler has asked for a delay")

export const cursorPath = ({ subscription, stream }: CursorName): string =>
  subscriptionPath(stream.bucket, subscription)

/** A subscription lists its streams after a name, so this asks for the name just before one. */
export function queryFor({ stream }: CursorName): { after: string; limit: number } {
  const characters = [...stream.id]
  const last = characters.pop()?.codePointAt(0) ?? 1
  return { after: characters.join("") + String.fromCodePoint(last - 1) + LAST_CHARACTER, limit: 1 }
}

export const linkIn = ({ streams }: Subscription, { stream }: CursorName) =>
  streams.find(({ path }) => path === stream.id)

/** Returns nothing if the subscription does not link the stream. */
export async function fetchLink(name: CursorName): Promise<LinkedStream | undefined> {
  return linkIn(await (await request(cursorPath(name), { query: queryFor(name) })).json(), name)
}
