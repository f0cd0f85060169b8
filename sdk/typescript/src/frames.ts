/** Frames: each message follows its length (4 bytes, big-endian). */

/** Bytes that `fetch` accepts as a body. */
export type Bytes = Uint8Array<ArrayBuffer>

export const FRAMES_TYPE = "application/vnd.headwater.frames"

const PREFIX_BYTES = 4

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

/** Puts the length in front of a message, in four big-endian bytes. */
export function frame(message: Uint8Array): Bytes {
  const framed = concat([new Uint8Array(PREFIX_BYTES), message])
  new DataView(framed.buffer).setUint32(0, message.length)
  return framed
}

/** Reverses `frame`: splits chunks of any size into messages. */
export class Unframer {
  #chunks: Uint8Array[] = []
  #missing = PREFIX_BYTES

  /** Returns the messages that this chunk completes. */
  push(chunk: Uint8Array): Bytes[] {
    this.#chunks.push(chunk)
    this.#missing -= chunk.length
    if (this.#missing > 0) return []
    const messages = []
    let rest = concat(this.#chunks)
    for (let size = frameSize(rest); size <= rest.length; size = frameSize(rest)) {
      messages.push(rest.slice(PREFIX_BYTES, size))
      rest = rest.subarray(size)
    }
    this.#chunks = [rest]
    this.#missing = frameSize(rest) - rest.length
    return messages
  }
}

function frameSize(bytes: Bytes): number {
  if (bytes.length < PREFIX_BYTES) return PREFIX_BYTES
  return PREFIX_BYTES + new DataView(bytes.buffer, bytes.byteOffset).getUint32(0)
}
