/** Frames: each message follows its length (4 bytes, big-endian). */

/** Bytes that `fetch` accepts as a body. */
export type Bytes = Uint8Array<ArrayBuffer>

export const FRAMES_TYPE = "application/vnd.headwater.frames"

export const PREFIX_BYTES = 4

export function byteLength(parts: readonly Uint8Array[]): number {
  return parts.reduce((sum, part) => sum + part.length, 0)
}

export function concat(parts: readonly Uint8Array[]): Bytes {
  const joined = new Uint8Array(byteLength(parts))
  let position = 0
  for (const part of parts) {
    joined.set(part, position)
    position += part.length
  }
  return joined
}

export const viewOf = ({ buffer, byteOffset, length }: Bytes) =>
  new DataView(buffer, byteOffset, length)

/** Puts the length in front of a message, in four big-endian bytes. */
export function frame(message: Uint8Array): Bytes {
  return frameAll([message])
}

export function frameAll(messages: readonly Uint8Array[]): Bytes {
  const framed = new Uint8Array(byteLength(messages) + PREFIX_BYTES * messages.length)
  const view = viewOf(framed)
  let position = 0
  for (const message of messages) {
    view.setUint32(position, message.length)
    framed.set(message, position + PREFIX_BYTES)
    position += PREFIX_BYTES + message.length
  }
  return framed
}

/** Calls `visit` with the bounds of each complete message. Returns where the last one ends. */
export function eachMessage(frames: Bytes, visit?: (start: number, end: number) => void): number {
  const view = viewOf(frames)
  let position = 0
  while (position + PREFIX_BYTES <= frames.length) {
    const start = position + PREFIX_BYTES
    const end = start + view.getUint32(position)
    if (end > frames.length) break
    visit?.(start, end)
    position = end
  }
  return position
}
