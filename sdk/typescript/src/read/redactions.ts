/** Reads that go on after a redaction, which gives a stream a new incarnation. */

import type { Endpoint } from "../endpoint.js"
import type { Request } from "../http/connection.js"
import { pinAfterRedaction } from "../pin.js"
import { live } from "./live.js"
import { type Batch, batches, type FollowOptions } from "./reader.js"

const MAX_ATTEMPTS = 10

/** Begins `read` again if a redaction interrupts it. It then gets the new incarnation. */
export async function repeatIfRedacted<R>(read: (incarnation?: string) => Promise<R>): Promise<R> {
  let incarnation: string | undefined
  for (let attempt = 1; ; attempt++) {
    try {
      return await read(incarnation)
    } catch (cause) {
      const pin = pinAfterRedaction(cause)
      if (!pin) throw cause
      // Callers take `STREAM_REPLACED` for the end of the stream.
      if (attempt === MAX_ATTEMPTS)
        throw new Error("redactions keep interrupting a read", { cause })
      incarnation = pin.incarnation
    }
  }
}

/** Like `Stream.follow`, but after a redaction it continues behind the last batch. */
export function followAcrossRedactions<T>(
  stream: Endpoint<T>,
  options: FollowOptions,
): AsyncGenerator<Batch<T>, void> {
  async function* read(request: Request) {
    let [endpoint, start] = [stream, options]
    for (;;) {
      try {
        for await (const batch of batches(endpoint, start, request)) {
          // The offset -1 stands for a stream that does not exist yet.
          if (batch.offset !== "-1") start = { offset: batch.offset }
          yield batch
        }
        return
      } catch (error) {
        const pin = pinAfterRedaction(error)
        if (!pin) throw error
        endpoint = { ...stream, pin }
      }
    }
  }
  return live(options, read)
}
