/** The record numbers in the responses of a JSON stream. */

/** `first` is the oldest kept record. `start` begins a response, and `next` follows it. */
type Which = "first" | "start" | "next"

/** Returns undefined unless the stream is JSON, since only JSON streams have records. */
export function recordIn(headers: Headers, which: Which): number | undefined {
  const value = headers.get(`stream-record-${which}`)
  return value ? Number(value) : undefined
}

/** The member `record` of a batch whose `count` messages end before the record `next`. */
export function numbered(next: number | undefined, count: number): { record?: number } {
  return next === undefined ? {} : { record: next - count }
}
