import { type ClientOptions, Connection } from "./connection.js"
import type { Token } from "./credential.js"
import { LiveRequests } from "./live-requests.js"
import { ProducerPool } from "./producer.js"
import { SharedAppends } from "./shared-append.js"
import { SharedReads } from "./shared-read.js"
import { Suspensions } from "./suspensions.js"

/** What all handles of a client share. */
export class Session extends Connection {
  readonly producers = new ProducerPool()
  readonly live: LiveRequests
  readonly reads: SharedReads
  readonly appends: SharedAppends

  constructor(url: string | URL, token: Token | null | undefined, options: ClientOptions) {
    super(url, token, options)
    const routes = new Suspensions(options.multiplex === false)
    this.live = new LiveRequests(this)
    this.reads = new SharedReads(this.live, routes)
    this.appends = new SharedAppends(this, routes)
  }
}
