/** Positions and amounts of the messages that subscriptions have not processed. */

import { ackedOffset, fetchLink } from "../../api/cursors"
import { subscriptionsPath } from "../../api/paths"
import { request, statusOf } from "../../api/session"
import type { LinkedStream, SubscriptionListing } from "../../api/types"
import { bytes, count } from "../../format"
import type { Source } from "./source"

/** Messages without numbers are counted by reading them, but only up to this size. */
const COUNTED_BYTES_MAX = 4 << 20

/** The most subscriptions that are looked at before messages are discarded. */
const SUBSCRIPTIONS_MAX = 100

/** The positions of a link's cursor and of its tail. */
export async function pendingRange(source: Source, link: LinkedStream): Promise<[number, number]> {
  const [from, to] = [ackedOffset(link), Number(link.tail_offset)]
  if (!source.isJson) return [from, to]
  const recordAt = async (offset: number) => Number((await source.boundary(offset)).record)
  const first = link.acked_record ?? (await recordAt(from))
  return [first, link.pending_messages ? first + link.pending_messages : await recordAt(to)]
}

/** The messages between two positions, in words. */
export async function amountBetween(source: Source, from: number, to: number): Promise<string> {
  if (source.isJson) return count(to - from, "message")
  if (to - from > COUNTED_BYTES_MAX) return `${bytes(to - from)} of messages`
  let counted = 0
  for (let position = from; position < to; ) {
    const { messages, end, isAtTail } = await source.page(position, { count: to - position })
    counted += messages.filter((message) => message.position < to).length
    position = isAtTail ? to : end
  }
  return count(counted, "message")
}

/** The pending messages of a link before the position `end`, in words. Nothing if it has none. */
export async function pendingAmount(source: Source, link: LinkedStream, end = Infinity) {
  const [from, tail] = await pendingRange(source, link)
  if (Math.min(end, tail) <= from) return undefined
  if (end >= tail && link.pending_messages) return count(link.pending_messages, "message")
  return amountBetween(source, from, Math.min(end, tail))
}

/** A sentence for each subscription that has not processed all messages before the position `end`. */
export async function unprocessedBefore(source: Source, end = Infinity): Promise<string[]> {
  const { subscriptions = [], has_more } = (await listSubscriptions(source)) ?? {}
  const pending = subscriptions.filter((it) => it.pending_streams > 0)
  const which = end < Infinity ? " that would be discarded" : " of this stream"
  const sentences = await Promise.all(
    pending.slice(0, SUBSCRIPTIONS_MAX).map(async ({ id }) => {
      const link = await fetchLink({ subscription: id, stream: source.name })
      const amount = link?.has_pending && (await pendingAmount(source, link, end))
      return amount ? [`The subscription “${id}” has not processed ${amount}${which}.`] : []
    }),
  )
  if (has_more || pending.length > SUBSCRIPTIONS_MAX) {
    sentences.push(["The bucket has too many subscriptions to look at. Others may lose messages."])
  }
  return sentences.flat()
}

/** Returns nothing if the credential may not see subscriptions. */
async function listSubscriptions({ name }: Source): Promise<SubscriptionListing | undefined> {
  try {
    return await (await request(subscriptionsPath(name.bucket))).json()
  } catch (error) {
    if ([401, 403].includes(statusOf(error))) return undefined
    throw error
  }
}
