import type { Incoming } from "./incoming.js"

/** The rest of a response, whose body is read on demand. */
export function toResponse({
  status,
  headers,
  chunks,
  cancel,
  buffered,
  whole,
}: Incoming): Response {
  // React Native's `Response` does not decode bytes as UTF-8.
  if (whole) {
    const text = whole.bytes.length === 0 ? null : new TextDecoder().decode(whole.bytes)
    return new Response(text, { status, headers })
  }
  if (buffered) {
    // Without a `body` it is complete, so this only removes the listener from the caller's signal.
    if (!buffered.body) cancel()
    return buffered
  }
  const body = new ReadableStream<Uint8Array>({
    async pull(controller) {
      const { done, value } = await chunks.next()
      if (done) controller.close()
      else controller.enqueue(value)
    },
    cancel,
  })
  return new Response(status === 204 ? null : body, { status, headers })
}
