/** The messages of a text stream can end inside a character. It goes with the one where it ends. */

import { Codec } from "../codec.js"
import { type Bytes, byteLength, concat } from "../frames.js"

/** A character has up to four bytes in UTF-8. */
export const MAX_PARTIAL_BYTES = 3

const NO_BYTES = new Uint8Array()
const TEXT = new Codec<string>("text/plain")

export const isContinuation = (byte = 0): boolean => byte >> 6 === 0b10

/** The number of bytes of the character that begins with this one. */
function characterLength(first: number): number {
  if (first < 0xc2 || first > 0xf4) return 1
  if (first < 0xe0) return 2
  return first < 0xf0 ? 3 : 4
}

/** The length without a last character that lacks bytes. */
function completeLength(bytes: Bytes): number {
  for (let count = 1; count <= Math.min(MAX_PARTIAL_BYTES, bytes.length); count++) {
    const byte = bytes[bytes.length - count] ?? 0
    if (isContinuation(byte)) continue
    return characterLength(byte) > count ? bytes.length - count : bytes.length
  }
  return bytes.length
}

/** Whether a message shares a character with one of its neighbours. */
export function hasPartialCharacter(message: Bytes): boolean {
  return isContinuation(message[0]) || completeLength(message) < message.length
}

interface Messages {
  messages: Bytes[]
  offset: string
  closed: boolean
}

/** Decodes the batches of one reader, in their order. */
export class CharacterJoiner {
  readonly #bytesBefore: (position: number) => Promise<Bytes>
  /** The beginning of a character, which ends at `#position`. */
  #partial: Bytes = NO_BYTES
  #position?: number

  /** `bytesBefore` fetches the bytes that precede a reader's start. */
  constructor(bytesBefore: (position: number) => Promise<Bytes>) {
    this.#bytesBefore = bytesBefore
  }

  async decode({ messages, offset, closed }: Messages): Promise<string[]> {
    const start = Number(offset) - byteLength(messages)
    if (start !== this.#position) {
      const startsInside = start > 0 && isContinuation(messages[0]?.[0])
      const earlier = startsInside ? await this.#bytesBefore(start) : NO_BYTES
      this.#partial = earlier.slice(completeLength(earlier))
    }
    if (messages.length > 0) this.#position = Number(offset)
    const texts = messages.map((message) => this.#next(message))
    if (closed && this.#partial.length > 0) {
      const last = texts.pop() ?? ""
      texts.push(last + TEXT.decode(this.#partial))
    }
    return texts
  }

  #next(message: Bytes): string {
    const bytes = this.#partial.length > 0 ? concat([this.#partial, message]) : message
    const length = completeLength(bytes)
    const isComplete = length === bytes.length
    this.#partial = isComplete ? NO_BYTES : bytes.slice(length)
    return TEXT.decode(isComplete ? bytes : bytes.subarray(0, length))
  }
}
