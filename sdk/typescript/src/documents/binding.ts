import type { Batch } from "../read/reader.js"
import type { Status } from "./options.js"

/** What a log needs from one kind of state. */
export interface Binding<T> {
  /** Its updates are worthless once the log is closed. */
  isEphemeral?: boolean
  /** Whether the first `merge` has to get all stored content, and not only its beginning. */
  loadsAtOnce?(): boolean
  /**
   * Passes bad updates to the log's `skip`. An exception closes the log. A log that closed with a
   * backlog before it had loaded calls it for the comparison: the state must not change then.
   */
  merge(batch: Batch<T>): void
  /**
   * Whether the state keeps deleted content. Its snapshots then build on the stream's, so that they
   * do not bring back what somebody has erased there.
   */
  buildsOnSnapshot?: boolean
  /** With `buildsOnSnapshot`, `base` is the stream's snapshot, unless the state has loaded that. */
  makeSnapshot(base?: Uint8Array): Uint8Array
  /** Pending updates to append again: those that only the snapshot has, or that it lacks. */
  appendBeforeSnapshot?(): T[]
  onSend?(update: T): void
  /** Called before the application's `onStatus`. */
  onReaderStatus?(status: Status): void
  /** Whether the state has content that is neither stored nor queued. */
  hasBacklog?(): boolean
  /** Waits until that content is queued, or the log is closed. */
  flushBacklog?(): Promise<void>
  /** Returns that content as an update for the queue, unless it is too large. */
  takeBacklog?(maxBytes: number): T | undefined
  /** Sends edits that the state has not reported yet. Called before a close, or a hidden page. */
  commit?(): void
  /** Reports local edits after the log has closed, until the returned function is called. */
  watchEdits?(onEdit: () => void): () => void
  /** Called when a closed log has sent its last update, and can publish no more. */
  free?(): void
}
