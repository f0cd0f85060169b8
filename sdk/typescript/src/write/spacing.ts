/** The pause between two append requests of a bucket, in which appends collect. */

/** So many requests start without a pause. */
const IMMEDIATE_REQUESTS = 2
/** Further ones must not wait for a response, or they would miss the next commit of a cluster. */
const MIN_SPACING_MS = 2
const SPACING_MS_PER_REQUEST = 0.5
/** So many open requests mean that the server has stalled. Each further one doubles the pause. */
const STALLED_REQUESTS = 24
const STALLED_SPACING_MS = 250
/** The open requests may be lost, so each pause ends. */
const MAX_SPACING_MS = 10_000
/** Leaves two of a browser's six connections to readers, unless responses take over a second. */
const BROWSER_REQUESTS = 4

/** `inFlight` counts the requests of the bucket, and `inBrowser` those of all buckets in a browser. */
export function spacingMs(inFlight: number, inBrowser: number): number {
  if (inFlight < IMMEDIATE_REQUESTS) return 0
  if (inFlight < STALLED_REQUESTS) {
    if (inBrowser >= BROWSER_REQUESTS) return STALLED_SPACING_MS
    return Math.max(MIN_SPACING_MS, SPACING_MS_PER_REQUEST * inFlight)
  }
  return Math.min(STALLED_SPACING_MS * 2 ** (inFlight - STALLED_REQUESTS), MAX_SPACING_MS)
}
