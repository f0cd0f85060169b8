/** Publishes the snapshots of a state handle. It replaces only a snapshot whose label it knows. */

import { withDeadline } from "../deadline.js"
import type { Endpoint } from "../endpoint.js"
import { hasCode, hasStatus } from "../errors.js"
import type { Request } from "../http/connection.js"
import { readJson } from "../http/incoming.js"
import { Pin } from "../pin.js"
import { hasPlaceholder } from "../read/retention.js"
import { type SnapshotRule, snapshotThreshold } from "../snapshot-rule.js"
import { type AnyStateDefinition, encodeSnapshot, reducerOf } from "./definition.js"
import { type Folded, firstOf, states } from "./fold.js"
import {
  explainOwner,
  type Label,
  labelOf,
  parseLabel,
  SNAPSHOT_TYPE_HEADER,
  snapshotType,
} from "./label.js"
import type { RuleGuard } from "./rule-guard.js"

const RULE: SnapshotRule = { minBytes: 8 << 10, maxSizeRatio: 1 }
/** A call waits so long for a request, plus the time of an upload at `UPLOAD_BYTES_PER_MS`. */
const DEADLINE_MS = 5000
const UPLOAD_BYTES_PER_MS = 1000
const DIGEST_HEADER = "stream-snapshot-digest"
const LOST_RACE = ["PRECONDITION_FAILED", "SNAPSHOT_STALE", "SNAPSHOT_CONFLICT"]
/** The credential or a proxy does not allow the request. */
const REFUSED_STATUSES = [403, 404]

/** A stream's snapshot, as in `GET {stream}/info`. */
interface Visible {
  offset: number
  bytes: number
  content_type: string
  digest: string
  placeholder?: boolean
}

export class Publisher<T, S> {
  readonly #endpoint: Endpoint<T>
  readonly #definition: AnyStateDefinition<T, S>
  readonly #label: Label
  readonly #maxEvents: number
  readonly #onError: (error: unknown) => void
  /** The last seen snapshot. Null if there is none, and undefined if a proxy hides the headers. */
  #visible?: Visible | null
  /** During an attempt and after a failure, bytes make no snapshot due before this offset. */
  #notBefore = 0
  /** The `eventCount` of the state of the last attempt. */
  #eventsAtAttempt = 0
  #hasReportedOwner = false
  #hasLostRace = false
  /** Loads do not repeat a refused request for the empty snapshot. Updates do, and then fail. */
  #wasRefused = false

  constructor(
    endpoint: Endpoint<T>,
    definition: AnyStateDefinition<T, S>,
    maxEvents = Infinity,
    onError = (error: unknown) =>
      console.warn(`headwater: the snapshot of ${endpoint.path.name} is not published: ${error}`),
  ) {
    this.#endpoint = endpoint
    this.#definition = definition
    this.#label = labelOf(definition)
    this.#maxEvents = maxEvents
    this.#onError = onError
  }

  readonly onBootstrap = (headers: Headers, bytes: number): void => {
    this.#visible = visibleIn(headers, headers.get(SNAPSHOT_TYPE_HEADER), bytes)
    this.#notBefore = 0
    this.#eventsAtAttempt = 0
    this.#wasRefused = false
  }

  /** Makes a retention rule wait for the first snapshot, even without an update. Never rejects. */
  async protectFromRule(
    guard: RuleGuard<T>,
    { incarnation }: Folded<S>,
    signal?: AbortSignal,
  ): Promise<void> {
    if (!guard.isNeeded || this.#wasRefused) return
    const request = { pin: new Pin(incarnation), retryForMs: 0, signal }
    try {
      const protect = (deadline: AbortSignal) => guard.protect({ ...request, signal: deadline })
      if (await withDeadline(DEADLINE_MS, signal, protect)) await this.onEmptySnapshot(request)
    } catch (error) {
      // The next caller's credential may allow it.
      const isCallersFault = this.#endpoint.connection.credentialVaries && hasStatus(error, 403)
      this.#wasRefused = hasStatus(error, ...REFUSED_STATUSES) && !isCallersFault
      if (!signal?.aborted) this.#report(error).catch(console.error)
    }
  }

  /** Another snapshot, or the placeholder of the rule, may have come first. Never rejects. */
  async onEmptySnapshot(request: Request): Promise<void> {
    await this.#fetchVisible({ ...request, retryForMs: 0 }).catch(() => {
      this.#visible = undefined
    })
  }

  /** Never rejects. */
  async publishIfDue(loaded: Folded<S>, signal?: AbortSignal): Promise<void> {
    const offset = Number(loaded.offset)
    const { eventCount = 0 } = loaded
    const hasManyEvents = eventCount - this.#eventsAtAttempt >= this.#maxEvents
    this.#reportOtherOwner()
    if ((offset < this.#notBefore && !hasManyEvents) || !this.#isDue(offset, hasManyEvents)) return
    this.#eventsAtAttempt = eventCount
    this.#notBefore = offset + this.#threshold
    const request = { pin: new Pin(loaded.incarnation), retryForMs: 0, signal }
    try {
      if (this.#visible === undefined || this.#hasLostRace) await this.#fetchVisible(request)
      if (this.#isDue(offset, hasManyEvents)) {
        await this.#publish(await this.#stateToPublish(loaded, request), request)
      }
      this.#reportOtherOwner()
      this.#notBefore = 0
    } catch (error) {
      if (!signal?.aborted) this.#report(error).catch(console.error)
    }
  }

  get #threshold(): number {
    return snapshotThreshold(this.#visible?.bytes ?? 0, RULE)
  }

  /** The label of the visible snapshot, if that has the name of another state. */
  get #otherOwner(): Label | undefined {
    if (!this.#visible?.bytes) return undefined
    const found = parseLabel(this.#visible.content_type)
    return found.name && found.name !== this.#label.name ? found : undefined
  }

  #reportOtherOwner(): void {
    const owner = !this.#hasReportedOwner && this.#otherOwner
    if (!owner) return
    this.#hasReportedOwner = true
    this.#report(new Error(explainOwner(this.#label, owner))).catch(console.error)
  }

  #isDue(offset: number, hasManyEvents: boolean): boolean {
    const visible = this.#visible
    if (!visible) return hasManyEvents || offset >= this.#threshold
    // A rule has discarded events, so no other reader can load the state.
    if (visible.placeholder) return offset >= visible.offset
    const own = this.#label
    const { name, version } = parseLabel(visible.content_type)
    if (version > own.version || this.#otherOwner) return false
    const isOutdated = (version < own.version || name !== own.name) && visible.bytes > 0
    return offset - visible.offset >= (isOutdated || hasManyEvents ? 1 : this.#threshold)
  }

  /**
   * Somebody else's snapshot can be a repair, such as one without a secret. The handle's state does
   * not descend from it, and would undo that.
   */
  async #stateToPublish(loaded: Folded<S>, request: Request): Promise<Folded<S>> {
    if (!this.#hasLostRace || !this.#visible?.bytes) return loaded
    const { name, version } = parseLabel(this.#visible.content_type)
    if (name !== this.#label.name || version !== this.#label.version) return loaded
    const endpoint = { ...this.#endpoint, pin: request.pin }
    return firstOf(states(endpoint, reducerOf(this.#definition), undefined, request))
  }

  async #publish({ state, offset }: Folded<S>, request: Request): Promise<void> {
    const { connection, path } = this.#endpoint
    const body = encodeSnapshot(this.#definition, state)
    this.#notBefore = Number(offset) + snapshotThreshold(body.length, RULE)
    const type = snapshotType(this.#label)
    const digest = this.#visible?.digest
    const condition = digest ? { "if-match": `"${digest}"` } : { "if-none-match": "*" }
    const put = { ...request, method: "PUT", headers: { "content-type": type, ...condition }, body }
    const deadlineMs = DEADLINE_MS + body.length / UPLOAD_BYTES_PER_MS
    try {
      const { headers } = await withDeadline(deadlineMs, request.signal, (signal) =>
        connection.send(`${path.resources}/snapshot/${offset}`, { ...put, signal }),
      )
      this.#visible = visibleIn(headers, type, body.length)
    } catch (error) {
      if (!hasCode(error, ...LOST_RACE)) throw error
      await this.#fetchVisible(request)
      this.#hasLostRace = true
    }
  }

  async #fetchVisible(request: Request): Promise<void> {
    const { connection, path } = this.#endpoint
    const info = await withDeadline(DEADLINE_MS, request.signal, (signal) =>
      connection.open(
        `${path.resources}/info`,
        { ...request, signal },
        readJson<{ snapshot: Visible | null }>,
      ),
    )
    this.#visible = info.snapshot
  }

  /** Rejects if the application's function throws or rejects. */
  async #report(error: unknown): Promise<void> {
    await this.#onError(error)
  }
}

function visibleIn(
  headers: Headers,
  type: string | null,
  bytes: number,
): Visible | null | undefined {
  const offset = headers.get("stream-snapshot-offset")
  const digest = headers.get(DIGEST_HEADER)
  if (offset === "-1") return null
  if (!offset || !digest || !type) return undefined
  const placeholder = hasPlaceholder(headers)
  return { offset: Number(offset), bytes, content_type: type, digest, placeholder }
}
