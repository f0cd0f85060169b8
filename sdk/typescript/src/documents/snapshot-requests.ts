/** The requests for a document's snapshot. Unlike the methods of `Stream`, they know its digest. */

import { formatOffset } from "../codec.js"
import type { Endpoint } from "../endpoint.js"
import { hasStatus } from "../errors.js"
import type { Request } from "../http/connection.js"
import { hasPlaceholder } from "../read/retention.js"

const BEYOND_ANY_TAIL = Number.MAX_SAFE_INTEGER

/** The stream's snapshot. */
export interface Visible {
  /** Null if the snapshot covers no updates. */
  offset: string | null
  /** Null without a snapshot, and undefined if a proxy hides the header. */
  digest?: string | null
}

export const digestIn = (headers: Headers): string | undefined =>
  headers.get("stream-snapshot-digest") ?? undefined

export class SnapshotRequests<T> {
  readonly #endpoint: Endpoint<T>

  constructor(endpoint: Endpoint<T>) {
    this.#endpoint = endpoint
  }

  async head(signal: AbortSignal): Promise<Visible> {
    const { connection, path, pin } = this.#endpoint
    const { headers } = await connection.send(path.encoded, { method: "HEAD", pin, signal })
    const offset = headers.get("stream-snapshot-offset")
    return {
      offset: hasPlaceholder(headers) || Number(offset) === 0 ? null : offset,
      digest: offset === null ? null : digestIn(headers),
    }
  }

  async download(signal: AbortSignal): Promise<Uint8Array> {
    return (await this.#send("", { signal })).body
  }

  /** Returns the new digest. With `replaced`, any other snapshot causes a 412. */
  async upload(
    offset: string,
    snapshot: Uint8Array,
    signal: AbortSignal,
    replaced?: Visible["digest"],
  ): Promise<string | undefined> {
    const headers = {
      "if-match": replaced && `"${replaced}"`,
      "if-none-match": replaced === null && "*",
    }
    const request = { method: "PUT", headers, body: snapshot.slice(), signal }
    return digestIn((await this.#send(`/${offset}`, request)).headers)
  }

  /** The server checks the credential first, and then refuses this offset, so nothing changes. */
  async requirePermission(signal: AbortSignal): Promise<void> {
    await this.upload(formatOffset(BEYOND_ANY_TAIL), new Uint8Array(), signal).catch((error) => {
      if (hasStatus(error, 403)) throw error
    })
  }

  #send(suffix: string, request: Request) {
    const { connection, path, pin } = this.#endpoint
    return connection.send(`${path.resources}/snapshot${suffix}`, { ...request, pin })
  }
}
