/** Idempotent producers: the server stores an append with the same id, epoch and number once. */

export interface Producer {
  id: string
  epoch: number
  sequence: number
}

/** Escapes as the Python and Rust clients do, so that a key is the same in all three. */
export function encodeId(id: string): string {
  return id.replace(/[^!-$&-~]+/g, encodeURIComponent)
}

/**
 * Producers for appends without a key. A stream keeps only 10,000 ids, so they are reused.
 * Each append takes a new epoch, which needs no state for each stream.
 */
export class ProducerPool {
  readonly #idle: string[] = []
  #epoch = 0

  async use<R>(append: (producer: Producer) => Promise<R>): Promise<R> {
    // `randomUUID` is missing on pages without HTTPS.
    const id = this.#idle.pop() ?? crypto.getRandomValues(new Uint32Array(4)).join("-")
    try {
      return await append({ id, epoch: this.#epoch++, sequence: 0 })
    } finally {
      this.#idle.push(id)
    }
  }
}
