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

const LAST_CHARACTER = "\u{10ffff}"

export const ackedOffset = (link: LinkedStream): number => Math.max(0, Number(link.acked_offset))

export const cursorPath = ({ subscription, stream }: CursorName): string =>
  subscriptionPath(stream.bucket, subscription)

/** A subscription lists its streams after a name. This text sorts just before `name`. */
export function justBefore(name: string): string {
  const characters = [...name]
  const last = characters.pop()?.codePointAt(0) || 1
  return characters.join("") + String.fromCodePoint(last - 1) + LAST_CHARACTER
}

export const queryFor = ({ stream }: CursorName) => ({ after: justBefore(stream.id), limit: 1 })

export const linkIn = ({ streams }: Subscription, { stream }: CursorName) =>
  streams.find(({ path }) => path === stream.id)

/** Returns nothing if the subscription does not link the stream. */
export async function fetchLink(name: CursorName): Promise<LinkedStream | undefined> {
  return linkIn(await (await request(cursorPath(name), { query: queryFor(name) })).json(), name)
}
