import { type ClientOptions, Connection } from "./http/connection.js"
import type { Token } from "./http/credential.js"
import { LiveRequests } from "./http/live-requests.js"
import { Suspensions } from "./http/suspensions.js"
import { SharedLoads } from "./read/shared-load.js"
import { SharedReads } from "./read/shared-read.js"
import { SharedStarts } from "./read/shared-start.js"
import { EditedStreams } from "./state/edited-streams.js"
import { Unsent } from "./state/unsent.js"
import { ProducerPool } from "./write/producer.js"
import { SharedAppends } from "./write/shared-append.js"

/** What all handles of a client share. */
export class Session extends Connection {
  readonly producers = new ProducerPool()
  readonly unsent = new Unsent()
  readonly edited = new EditedStreams()
  readonly suspended: Suspensions
  readonly live: LiveRequests
  readonly reads: SharedReads
  readonly starts: SharedStarts
  readonly loads: SharedLoads
  readonly appends: SharedAppends

  constructor(url: string | URL, token: Token | null | undefined, options: ClientOptions) {
    super(url, token, options)
    this.suspended = new Suspensions(options.multiplex === false)
    this.live = new LiveRequests(this)
    this.reads = new SharedReads(this.live, this.suspended, this)
    this.starts = new SharedStarts(this, this.suspended)
    this.loads = new SharedLoads(this, this.suspended)
    this.appends = new SharedAppends(this, this.suspended)
  }
}
