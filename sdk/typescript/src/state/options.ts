import type { CreateOptions } from "../write/create.js"

/** The options of `stream.state`. */
export interface StateOptions {
  /** Publishes a snapshot whenever the events after the last one are as large as that snapshot. */
  snapshots?: boolean
  /** Also publishes a snapshot after this many events. It turns `snapshots` on, unless that is false. */
  snapshotEvery?: number
  /**
   * Lets `update` create a missing stream, with these options of `stream.create`. A refused command
   * creates nothing. `load` and `follow` still fail on a missing stream.
   */
  create?: boolean | Omit<CreateOptions, "signal" | "ifMissing">
  /** Gets the reason why a snapshot was not published. Default: `console.warn`. */
  onError?: (error: unknown) => void
}
