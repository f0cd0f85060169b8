/** Loads the snapshot of `stateProtocolRows` and the later messages. */

import { byteLength, FRAMES_TYPE } from "../frames.js"
import { parseLabel, SNAPSHOT_TYPE_HEADER } from "../state/label.js"
import { Unframer } from "../unframer.js"
import { parseArray } from "./events.js"
import { eventsOfRow, stateProtocolRows } from "./rows.js"

/** The client retries these. A read of the whole history would only add to the load. */
const isBusy = (status: number): boolean => [408, 429, 502, 503, 504].includes(status)
/** The client retries these too, or renews its credential. */
const isFailure = (status: number): boolean => status >= 500 || status === 401

export interface Bootstrap {
  headers: Headers
  /** The JSON text of each row, and of each later message. */
  messages: string[]
}

/**
 * Returns a response if the request has failed, and undefined if the stream has no bootstrap
 * that amounts to its rows. Throws if the connection breaks.
 *
 * An application's proxy can fail for good on a path that it does not know, and a browser reports
 * a 404 without CORS headers as a broken connection. So these failures count only if `isNeeded`.
 */
export async function loadBootstrap(
  read: URL,
  init: RequestInit,
  isNeeded: boolean,
): Promise<Bootstrap | Response | undefined> {
  const headers = new Headers(init.headers)
  headers.set("accept", FRAMES_TYPE)
  let failed: Promise<Response> | undefined
  for (const url of bootstrapUrls(read)) {
    const request = fetch(url, { ...init, headers })
    const response = await request.catch(() => undefined)
    if (response && isBusy(response.status)) return response
    if (!response || isFailure(response.status)) {
      failed ??= request
      continue
    }
    const isBootstrap = response.ok && response.headers.has(SNAPSHOT_TYPE_HEADER)
    if (isBootstrap && hasAllRows(response.headers)) return readBootstrap(response)
    await response.body?.cancel()
    if (isBootstrap) return undefined
  }
  return isNeeded ? failed : undefined
}

/** The path of an application's proxy does not show whether the stream is in a bucket. */
function bootstrapUrls(read: URL): string[] {
  const isBase = read.pathname.includes("/v1/stream/")
  const resources = isBase ? ["/~/bootstrap"] : ["/bootstrap", "/~/bootstrap"]
  return resources.map((resource) => {
    const url = new URL(read)
    url.pathname += resource
    for (const name of ["offset", "live", "cursor"]) url.searchParams.delete(name)
    return url.href
  })
}

/** The placeholder of a retention rule has no label, so it does not pass. */
function hasAllRows(headers: Headers): boolean {
  const isJson = headers.has("stream-record-next")
  if (!isJson) return false
  if (!hasSnapshot(headers)) return Number(headers.get("stream-retained-offset")) === 0
  const { name, version } = parseLabel(headers.get(SNAPSHOT_TYPE_HEADER) ?? "")
  return name === stateProtocolRows.name && version === stateProtocolRows.version
}

const snapshotOffset = (headers: Headers): number => Number(headers.get("stream-snapshot-offset"))
const hasSnapshot = (headers: Headers): boolean => snapshotOffset(headers) >= 0

async function readBootstrap(response: Response): Promise<Bootstrap | undefined> {
  const { headers } = response
  const [snapshot, ...later] = new Unframer().push(new Uint8Array(await response.arrayBuffer()))
  // Without keep-alive, a cut response can look complete. Offsets count a separator per message.
  const end = Math.max(snapshotOffset(headers), 0) + byteLength(later) + later.length
  if (!snapshot || end < Number(headers.get("stream-next-offset"))) {
    throw new TypeError("the response ended inside a bootstrap")
  }
  const decoder = new TextDecoder()
  const rows = hasSnapshot(headers) ? parseArray(decoder.decode(snapshot)) : []
  if (!rows) return undefined
  const rowTexts = rows.flatMap(eventsOfRow).map((event) => JSON.stringify(event))
  return { headers, messages: rowTexts.concat(later.map((message) => decoder.decode(message))) }
}
