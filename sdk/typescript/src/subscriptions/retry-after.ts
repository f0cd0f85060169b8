/**
 * A handler of a pool throws this to say when its batch should come again, as after a rate limit.
 * In other subscriptions, it is a failure like any other.
 *
 * @example
 * ```ts
 * import { RetryAfter } from "headwater-client"
 *
 * await bucket.subscription("mailer").work(async ({ messages }) => {
 *   const body = JSON.stringify(messages)
 *   const response = await fetch("https://mail.example.com/send", { method: "POST", body })
 *   if (response.status === 429) throw new RetryAfter(30_000)
 * })
 * ```
 */
export class RetryAfter extends Error {
  /** The name of the class. */
  override name = "RetryAfter"
  /** The shortest time until the next attempt, in milliseconds. */
  readonly delayMs: number

  /** The server delays a stream for at most an hour. */
  constructor(delayMs: number, options?: { cause?: unknown }) {
    if (!(typeof delayMs === "number" && delayMs >= 0)) {
      throw new RangeError(`RetryAfter takes a number of milliseconds from 0, not ${delayMs}`)
    }
    super(`the handler has asked for a delay of ${delayMs} ms`, options)
    this.delayMs = delayMs
  }
}
