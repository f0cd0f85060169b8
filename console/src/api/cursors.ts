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

/** The handler has asked for a delay, for example behind a rate limit. That is no failure. */
export const isDelayed = ({ retry_after_ms }: LinkedStream): boolean => !!retry_after_ms

export function isFailing(link: LinkedStream): boolean {
  const { has_pending, alarm_at_ms, attempt = 1, last_error } = link
  const hasFailed = attempt >= FAILING_ATTEMPT || !!last_error
  return (has_pending || !!alarm_at_ms) && hasFailed && !isDelayed(link)
}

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
