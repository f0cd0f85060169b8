/** When a snapshot is worth publishing, for states and for shared documents. */

export interface SnapshotRule {
  /** Fewer bytes of messages are never worth a snapshot. */
  minBytes: number
  /** A snapshot may be this many times as large as the messages that it newly covers. */
  maxSizeRatio: number
}

/** The bytes of messages behind a snapshot that make the next one due. */
export function snapshotThreshold(snapshotBytes: number, rule: SnapshotRule): number {
  return Math.max(rule.minBytes, snapshotBytes / rule.maxSizeRatio)
}
