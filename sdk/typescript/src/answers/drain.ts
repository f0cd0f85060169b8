/** The answers that this process is writing, for a graceful stop. */

import type { Bucket } from "../bucket.js"
import { isolatesRequests } from "../runtime.js"
import { childController, sleep } from "../signals.js"
import type { Stream } from "../stream.js"
import { Interruption } from "./relay.js"

/** With the time for the ends, it is below the 30 s after which Kubernetes kills a process. */
const TIMEOUT_MS = 25_000

const running = new Set<{ bucketUrl: string; stop: AbortController; done: Promise<unknown> }>()

function bucketUrlOf<T>({ endpoint }: Stream<T>): string {
  return endpoint.connection.url + endpoint.path.scope
}

/** Runs `write` with a signal that both `signal` and `drainAnswers` abort. */
export function drainable<T, R>(
  stream: Stream<T>,
  signal: AbortSignal | undefined,
  write: (signal: AbortSignal) => Promise<R>,
): Promise<R> {
  const stop = childController(signal)
  const result = write(stop.signal).finally(() => {
    running.delete(answer)
    stop.abort()
  })
  const answer = { bucketUrl: bucketUrlOf(stream), stop, done: result.catch(() => {}) }
  // On Workers, a cancelled request would stay in the set, and no request can wait for another.
  if (!isolatesRequests) running.add(answer)
  // A promise of its own, so that a failure which the caller ignores is still reported.
  return result.then()
}

/**
 * Waits for the answers and runs that this process writes to the bucket. After `timeoutMs` (default
 * 25,000), it ends the rest with `interrupted`, and waits at most two seconds for that and for the
 * `finally` of their generators.
 */
export async function drainAnswers(
  bucket: Bucket,
  { timeoutMs = TIMEOUT_MS }: { timeoutMs?: number } = {},
): Promise<void> {
  const url = bucketUrlOf(bucket.stream("any"))
  const left = () => [...running].filter(({ bucketUrl }) => bucketUrl === url)
  const allDone = () => Promise.all(left().map(({ done }) => done))
  const timer = childController()
  const timeout = sleep(timeoutMs, timer.signal).then(
    () => timer.abort(),
    () => {},
  )
  // A request that was accepted before the stop can start another answer.
  while (left().length > 0 && !timer.signal.aborted) await Promise.race([allDone(), timeout])
  timer.abort()
  for (const { stop } of left()) stop.abort(new Interruption())
  await allDone()
}
