/** Idempotent producers: the server stores an append with the same id, epoch and number once. */

import { missingPolyfill } from "../runtime.js"

export interface Producer {
  id: string
  epoch: number
  sequence: number
  isTemporary?: boolean
}

const LONE_SURROGATE = /[\ud800-\udfff]/u

/** An idempotency key as text. A number counts as its digits, and `null` as no key. */
export function keyOf(key: unknown): string | undefined {
  if (key === undefined || key === null) return undefined
  const isNumber = Number.isFinite(key) || typeof key === "bigint"
  const isText = typeof key === "string" || key instanceof String
  if (!isNumber && !isText) throw new TypeError("a key must be a string or a finite number")
  const text = String(key)
  if (LONE_SURROGATE.test(text)) throw new TypeError("a key must not contain half of a character")
  return text
}

/** The producer of an append with an idempotency key. */
export function keyed(key: unknown): Producer | undefined {
  const id = keyOf(key)
  return id === undefined ? undefined : { id, epoch: 0, sequence: 0 }
}

/** Escapes as the Python and Rust clients do, so that a key is the same in all three. */
export function encodeId(id: string): string {
  return id.replace(/[^!-$&-~]+/g, encodeURIComponent)
}

/** A stream at its limit of producers forgets those with this prefix first. */
export const TEMPORARY_PREFIX = "hw-tmp-"
/** A Worker's cancelled request never frees its slot. With so many in use, the pool starts anew. */
const MAX_SLOTS = 100_000

/**
 * Producers for appends without a key. Concurrent appends to one stream have different ids. Each
 * append begins a new epoch at number 0, so the client need not remember a stream's last number.
 */
export class ProducerPool {
  #current?: { client: string; slotsInUse: Map<string, Set<number>>; size: number }
  #appends = 0

  async use<R>(stream: string, append: (producer: Producer) => Promise<R>): Promise<R> {
    const { producer, release } = this.take(stream)
    try {
      return await append(producer)
    } finally {
      release()
    }
  }

  /** No other append to the stream gets the producer's id before `release`. */
  take(stream: string): { producer: Producer; release: () => void } {
    if (!this.#current || this.#current.size >= MAX_SLOTS) {
      this.#current = { client: randomId(), slotsInUse: new Map(), size: 0 }
    }
    const pool = this.#current
    const slots = pool.slotsInUse.get(stream) ?? new Set()
    let slot = slots.size
    while (slots.has(slot)) slot--
    pool.slotsInUse.set(stream, slots.add(slot))
    pool.size++
    const id = `${TEMPORARY_PREFIX}${pool.client}-${slot}`
    const release = () => {
      slots.delete(slot)
      pool.size--
      if (slots.size === 0) pool.slotsInUse.delete(stream)
    }
    return { producer: { id, epoch: 2 * this.#appends++, sequence: 0, isTemporary: true }, release }
  }
}

/** 96 random bits. `randomUUID` is missing on pages without HTTPS. */
export function randomId(): string {
  if (!globalThis.crypto?.getRandomValues) throw missingPolyfill("crypto.getRandomValues")
  const bytes = [...crypto.getRandomValues(new Uint8Array(12))]
  return bytes.map((byte) => byte.toString(16).padStart(2, "0")).join("")
}
