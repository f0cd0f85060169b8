/** JSON messages as one array, so that a request or a page is built or parsed in one step. */

import { type Bytes, byteLength, eachMessage, PREFIX_BYTES } from "./frames.js"

const SPACE = 0x20
const COMMA = 0x2c
const OPENING = 0x5b
const CLOSING = 0x5d

export function jsonArray(messages: readonly Bytes[]): Bytes {
  const array = new Uint8Array(byteLength(messages) + Math.max(messages.length, 1) + 1)
  let position = 0
  for (const message of messages) {
    array[position] = COMMA
    array.set(message, position + 1)
    position += 1 + message.length
  }
  array[0] = OPENING
  array[array.length - 1] = CLOSING
  return array
}

/** Rewrites the complete frames in place, with punctuation instead of their prefixes. */
export function framesToArray(frames: Bytes): Bytes {
  let lastStart = 0
  const end = eachMessage(frames, (start) => {
    frames[start - PREFIX_BYTES] = lastStart > 0 ? COMMA : OPENING
    frames[start - 3] = frames[start - 2] = frames[start - 1] = SPACE
    lastStart = start
  })
  if (end === 0) return jsonArray([])
  // The last message moves into its prefix, which makes room for the bracket.
  frames.copyWithin(lastStart - 1, lastStart, end)
  frames[end - 1] = CLOSING
  return frames.subarray(0, end)
}
