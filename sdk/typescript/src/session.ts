import { type ClientOptions, Connection } from "./http/connection.js"
import type { Token } from "./http/credential.js"
import { LiveRequests } from "./http/live-requests.js"
import { Suspensions } from "./http/suspensions.js"
import { SharedReads } from "./read/shared-read.js"
import type { EditedStreams } from "./state/edited-streams.js"
import type { Unsent } from "./state/unsent.js"
import { ProducerPool } from "./write/producer.js"
import { SharedAppends } from "./write/shared-append.js"

/** What all handles of a client share. */
export class Session extends Connection {
  /** The session itself, also in a view of it from `leasedSession`. */
  readonly root: Session = this
  /** The lease of a view from `leasedSession`. */
  declare readonly lease?: string
  readonly producers = new ProducerPool()
  /** The first React hook that needs them sets these, so that other pages lack their code. */
  unsent?: Unsent
  edited?: EditedStreams
  readonly suspended: Suspensions
  readonly live: LiveRequests
  readonly reads: SharedReads
  readonly appends: SharedAppends

  constructor(url: string | URL, token: Token | null | undefined, options: ClientOptions) {
    super(url, token, options)
    this.suspended = new Suspensions(options.multiplex === false)
    this.live = new LiveRequests(this)
    this.reads = new SharedReads(this.live, this.suspended, this)
    this.appends = new SharedAppends(this, this.suspended)
  }
}
