import { type Bytes, concat, eachMessage, PREFIX_BYTES, viewOf } from "./frames.js"

/** The size of the first frame, or of its prefix while that is incomplete. */
export function frameSize(frames: Bytes): number {
  return PREFIX_BYTES + (frames.length < PREFIX_BYTES ? 0 : viewOf(frames).getUint32(0))
}

/** Reverses `frame`: splits chunks of any size into messages. */
export class Unframer {
  #chunks: Uint8Array[] = []
  #missing = PREFIX_BYTES

  /** Returns the messages that this chunk completes. */
  push(chunk: Uint8Array): Bytes[] {
    const frames = this.completeFrames(chunk)
    const messages: Bytes[] = []
    eachMessage(frames, (start, end) => messages.push(frames.slice(start, end)))
    return messages
  }

  /** @internal Like `push`, but leaves the messages in their frames, which the caller may change. */
  completeFrames(chunk: Uint8Array): Bytes {
    this.#chunks.push(chunk)
    this.#missing -= chunk.length
    if (this.#missing > 0) return new Uint8Array()
    const bytes = concat(this.#chunks)
    const end = eachMessage(bytes)
    const rest = bytes.subarray(end)
    this.#chunks = [rest]
    this.#missing = frameSize(rest) - rest.length
    return bytes.subarray(0, end)
  }
}
