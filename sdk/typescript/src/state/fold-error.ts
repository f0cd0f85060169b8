/** Says on which stored event an application's `fold` has failed. */

import { type Codec, formatOffset } from "../codec.js"
import type { Batch } from "../read/reader.js"
import { isObject } from "./values.js"

/** An application can throw the same error object again. */
const EARLIER_NOTE = / \(fold failed on .*\)$/

/** Describes the event with this index in a batch that begins at `start`. */
export function describeEvent<T>(
  codec: Codec<T>,
  start: number,
  { messages, offset }: Batch<T>,
  index: number,
): string {
  const lengthOf = (events: T[]) => codec.lengthOf(events.map((event) => codec.encode(event)))
  try {
    // The stored bytes can differ, for example `1.0` from another language.
    if (start + lengthOf(messages) === Number(offset)) {
      return `the event at offset ${formatOffset(start + lengthOf(messages.slice(0, index)))}`
    }
  } catch {
    // `fold` has changed an event, so that it cannot be encoded.
  }
  return `event ${index + 1} after offset ${formatOffset(start)}`
}

export function warnOfError(event: string): void {
  console.warn(`headwater: fold failed on ${event}`)
}

/** Adds the event to the error's message, or logs it if the message cannot be changed. */
export function annotate(event: string, error: unknown): void {
  if (isObject(error) && "message" in error && typeof error.message === "string") {
    const { message: original, stack } = error as Error
    const message = `${original.replace(EARLIER_NOTE, "")} (fold failed on ${event})`
    if (Reflect.set(error, "message", message)) {
      if (typeof stack === "string") Reflect.set(error, "stack", restate(stack, original, message))
      return
    }
  }
  warnOfError(event)
}

/** Node.js prints the stack, which begins with the message of the time of its creation. */
function restate(stack: string, original: string, message: string): string {
  return stack.replace(original ? `: ${original}` : /$/m, () => `: ${message}`)
}
