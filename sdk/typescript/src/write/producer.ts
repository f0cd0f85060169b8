/** Idempotent producers: the server stores an append with the same id, epoch and number once. */

export interface Producer {
  id: string
  epoch: number
  sequence: number
  isTemporary?: boolean
}

/** The producer of an append with an idempotency key. */
export function keyed(key?: string): Producer | undefined {
  return key === undefined ? undefined : { id: key, epoch: 0, sequence: 0 }
}

/** Escapes as the Python and Rust clients do, so that a key is the same in all three. */
export function encodeId(id: string): string {
  return id.replace(/[^!-$&-~]+/g, encodeURIComponent)
}

/** A stream at its limit of producers forgets those with this prefix first. */
const TEMPORARY_PREFIX = "hw-tmp-"

/**
 * Producers for appends without a key. Concurrent appends to one stream have different ids. Each
 * append has two new epochs, which needs no state for a stream between its appends.
 */
export class ProducerPool {
  readonly #slotsInUse = new Map<string, Set<number>>()
  #client?: string
  #appends = 0

  async use<R>(stream: string, append: (producer: Producer) => Promise<R>): Promise<R> {
    this.#client ??= randomId()
    const slots = this.#slotsInUse.get(stream) ?? new Set()
    let slot = slots.size
    while (slots.has(slot)) slot--
    this.#slotsInUse.set(stream, slots.add(slot))
    const id = `${TEMPORARY_PREFIX}${this.#client}-${slot}`
    try {
      return await append({ id, epoch: 2 * this.#appends++, sequence: 0, isTemporary: true })
    } finally {
      slots.delete(slot)
      if (slots.size === 0) this.#slotsInUse.delete(stream)
    }
  }
}

/** 96 random bits. `randomUUID` is missing on pages without HTTPS. */
export function randomId(): string {
  const bytes = [...crypto.getRandomValues(new Uint8Array(12))]
  return bytes.map((byte) => byte.toString(16).padStart(2, "0")).join("")
}
