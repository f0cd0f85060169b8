/** `Bucket.follow`: compares the feed with the positions, and yields what the application lacks. */

import { Codec, formatOffset } from "../codec.js"
import { addNote, ForeignResponse, hasCode, isRedacted, STREAM_ENDED } from "../errors.js"
import type { Batch } from "../read/batch.js"
import { openBootstrap } from "../read/bootstrap.js"
import { type LiveOptions, live } from "../read/live.js"
import { type Position, Positions } from "../read/positions.js"
import { gapBetween } from "../read/retention.js"
import type { Session } from "../session.js"
import { childController } from "../signals.js"
import { Stream } from "../stream.js"
import { type FeedPage, feedPages, type WireEntry } from "./feed.js"
import { GroupReader, groups, type Unread } from "./group.js"
import { SnapshotReader } from "./snapshots.js"

/** After so many further failures of a group's request, its streams are read one by one. */
const MAX_GROUP_RETRIES = 3
const EARLIER_NOTE = / \(while reading .*\)$/

/** The new messages of one stream of a bucket. */
export interface BucketBatch<T> extends Batch<T> {
  /** The id of the stream in its bucket. */
  id: string
  /**
   * The first batch of a new stream with this id: drop what you derived from the earlier one.
   * A redacted stream also comes again in this way, unless it has discarded messages.
   * A restore of the server replaces every stream, so keep data of which you may have the only copy.
   */
  replaced?: boolean
  /**
   * Only with `deletions`. The stream is gone: drop its position, and what you derived from it.
   * A restore of the server replaces every stream, and loses those that are newer than the backup,
   * so keep data of which you may have the only copy.
   */
  deleted?: boolean
}

/** The options of `Bucket.follow`. */
export interface BucketFollowOptions extends LiveOptions {
  /** Selects the streams whose ids begin with this text. */
  prefix?: string
  /** By stream id, `offset` and `incarnation` of the last batch that was processed. */
  positions?: Record<string, string | Position>
  /** Begins each stream with its snapshot, as in `Stream.follow`. */
  bootstrap?: boolean
  /** Adds `times` to the batches of JSON streams. Not with `bootstrap`. */
  times?: boolean
  /**
   * Begins each fork behind the messages that it has inherited. Not with `bootstrap`.
   * No batch has those messages if their source is deleted, trimmed or outside `prefix`. The copy
   * of a fork is an ordinary stream, so none of its messages is skipped.
   */
  skipInherited?: boolean
  /** Yields a `gap` instead of throwing `OFFSET_TRIMMED`. */
  skipGaps?: boolean
  /** Yields an empty batch with `deleted` for each stream that has a position and is gone. */
  deletions?: boolean
  /**
   * Called when the loop has processed all that the bucket had at its start, even if that was
   * nothing. It is then called whenever the loop has again processed all known changes. The loop
   * waits for a promise that the function returns.
   *
   * @example
   * ```ts
   * const onCaughtUp = () => console.log("the table is current")
   * for await (const { id, messages } of bucket.follow({ onCaughtUp })) console.log(id, messages)
   * ```
   */
  onCaughtUp?: () => unknown
}

export class BucketFollower<T> {
  readonly #session: Session
  readonly #path: string
  readonly #options: BucketFollowOptions
  readonly #positions: Positions
  readonly #groups: GroupReader
  readonly #snapshots = new SnapshotReader()
  /** During a listing: the streams with a position that it has not shown yet. */
  #unlisted?: Set<string>
  /** The group that the server reads while the application processes the one before. */
  #ahead?: { group: Unread<T>[]; read: Promise<{ canRetry: boolean }> }
  /** Whether `onCaughtUp` was called after the last batch. */
  #hasReported = false
  /** A redaction has ended the read of a stream, which the next changes name again. */
  #awaitsRedacted = false

  constructor(session: Session, bucketPath: string, options: BucketFollowOptions) {
    if (options.bootstrap && (options.times || options.skipInherited)) {
      throw new TypeError("bootstrap cannot be combined with times or skipInherited")
    }
    this.#session = session
    this.#path = bucketPath
    this.#options = options
    this.#positions = new Positions(options.positions)
    this.#groups = new GroupReader(session, bucketPath, Boolean(options.times))
  }

  /** Yields lists of batches, because each step of an asynchronous generator takes time. */
  async *batches(): AsyncGenerator<BucketBatch<T>[], void> {
    const options = this.#options
    const pages = live(options, (request) => feedPages(this.#session, this.#path, options, request))
    const reads = childController(options.signal)
    try {
      for await (const page of pages) {
        if (!this.#unlisted) this.#awaitsRedacted = false
        // Only the pages of one listing never repeat a stream, so only they may overlap.
        if (page.beginsListing || page.endsListing) yield* this.#catchUp(reads.signal)
        for (const id of this.#gone(page)) yield this.#delete(id)
        for (const group of groups(this.#unread(page.streams))) {
          const read = this.#groups.read(group, reads.signal)
          yield* this.#catchUp(reads.signal)
          this.#ahead = { group, read }
        }
        if (this.#unlisted) continue
        yield* this.#catchUp(reads.signal)
        await this.#reportCaughtUp()
      }
    } finally {
      reads.abort()
    }
  }

  async #reportCaughtUp(): Promise<void> {
    if (this.#hasReported || this.#awaitsRedacted || this.#options.signal?.aborted) return
    this.#hasReported = true
    await this.#options.onCaughtUp?.()
  }

  *#gone({ streams, beginsListing, endsListing }: FeedPage): Generator<string, void> {
    if (beginsListing) this.#unlisted = this.#positions.ids(this.#options.prefix ?? "")
    for (const { stream_id, status } of streams) {
      this.#unlisted?.delete(stream_id)
      if (status === "Deleted") yield stream_id
    }
    if (!endsListing) return
    yield* this.#unlisted ?? []
    this.#unlisted = undefined
  }

  *#unread(entries: WireEntry[]): Generator<Unread<T>, void> {
    for (const entry of entries) {
      if (entry.status === "Deleted") continue
      const { offset: saved, replaced } = this.#positions.resume(entry)
      const offset = this.#options.skipInherited ? behindInherited(entry, saved) : saved
      const beginning = this.#beginning(entry, replaced, offset)
      // A stream without messages can have a snapshot.
      if (!replaced && !beginning.needsSnapshot && Number(offset ?? 0) === entry.tail_offset)
        continue
      yield { entry, offset, replaced, ...beginning, batch: undefined }
    }
  }

  /** A shared request has no snapshots, and does not show where `oldest` is. */
  #beginning(
    entry: WireEntry,
    replaced: boolean,
    offset?: string,
  ): Pick<Unread<T>, "needsSnapshot" | "start"> {
    const { bootstrap, skipGaps } = this.#options
    if (Number.isNaN(Number(offset ?? 0))) return {}
    const gap = gapBetween(offset, entry.retained_offset ?? 0)
    const lacksHistory = offset === undefined || gap
    // A re-created stream that is still empty can get its snapshot before it is read.
    const mayHaveSnapshot = entry.snapshot_offset !== null || (replaced && entry.tail_offset === 0)
    if (bootstrap && lacksHistory && mayHaveSnapshot) return { needsSnapshot: true }
    if (!gap) return { start: { offset: offset ?? "-1" } }
    return skipGaps && !bootstrap ? { start: { offset: gap.to, gap } } : {}
  }

  /** Yields the group that was read ahead, if there is one. */
  async *#catchUp(signal: AbortSignal): AsyncGenerator<BucketBatch<T>[], void> {
    if (!this.#ahead) return
    const { group, read } = this.#ahead
    this.#ahead = undefined
    let retries = (await read).canRetry ? MAX_GROUP_RETRIES : 0
    const ready: BucketBatch<T>[] = []
    for (const [index, stream] of group.entries()) {
      const { batch } = stream
      if (batch) ready.push(this.#advance(stream, batch))
      if (batch?.upToDate) continue
      yield ready.splice(0)
      if (stream.needsSnapshot) {
        const open = async (next: Unread<T>) => openBootstrap(this.#streamOf(next).endpoint, signal)
        this.#snapshots.request(group.slice(index), open, signal)
      }
      yield* this.#readAlone(stream)
      if (retries === 0) continue
      // The retries of that stream have waited for the end of an outage.
      const { canRetry } = await this.#groups.read(group.slice(index + 1), signal)
      retries = canRetry ? retries - 1 : 0
    }
    yield ready
  }

  #streamOf({ entry }: Unread<T>): Stream<T> {
    const { stream_id: id, content_type: contentType, incarnation } = entry
    const stream = new Stream<T>(this.#session, `${this.#path}/${id}`, { contentType })
    return stream.withIncarnation(incarnation)
  }

  async *#readAlone(unread: Unread<T>): AsyncGenerator<BucketBatch<T>[], void> {
    const { signal, bootstrap, skipGaps } = this.#options
    const opened = await unread.ahead?.take()
    unread.ahead = undefined
    const times = this.#options.times && new Codec(unread.entry.content_type).isJson
    const options = { offset: unread.offset, signal, bootstrap, skipGaps, times, opened }
    try {
      for await (const batch of this.#streamOf(unread).follow(options)) {
        this.#snapshots.onBatch(batch)
        if (hasOnlyEmptySnapshot(unread, batch)) return
        yield [this.#advance(unread, batch)]
        if (batch.upToDate) return
      }
    } catch (error) {
      const { entry, offset = formatOffset(0) } = unread
      if (!hasCode(error, ...STREAM_ENDED)) {
        addNote(error, `while reading ${entry.stream_id} from offset ${offset}`, EARLIER_NOTE)
        throw error
      }
      // The next changes have the redacted stream, or the new one if there is one.
      if (isRedacted(error)) this.#awaitsRedacted = true
      else yield this.#delete(entry.stream_id)
    }
  }

  #advance(stream: Unread<T>, batch: Batch<T>): BucketBatch<T> {
    const { entry, replaced } = stream
    // A shared request can stand in for a bootstrap, whose batches have no record.
    if (this.#options.bootstrap && stream.offset === undefined) delete batch.record
    // A position of 0 would skip a snapshot that is published there later.
    const isUnread = this.#options.bootstrap && replaced && isOfEmptyStream(batch)
    this.#positions.set(entry.stream_id, isUnread ? { incarnation: batch.incarnation } : batch)
    stream.offset = batch.offset
    stream.replaced = false
    this.#hasReported = false
    return { id: entry.stream_id, replaced, ...batch }
  }

  #delete(id: string): BucketBatch<T>[] {
    if (!(this.#positions.delete(id) && this.#options.deletions)) return []
    this.#hasReported = false
    return [{ id, deleted: true, messages: [], offset: "-1", upToDate: true, closed: false }]
  }
}

/** Raises the position in a fork to its first own message. */
function behindInherited(entry: WireEntry, offset?: string): string | undefined {
  const { stream_id, fork_offset, retained_offset = 0 } = entry
  if (fork_offset === undefined) throw new ForeignResponse(`has no fork_offset for ${stream_id}`)
  const position = offset === "oldest" ? retained_offset : Number(offset ?? 0)
  return fork_offset !== null && position < fork_offset ? formatOffset(fork_offset) : offset
}

/** Such a snapshot only makes a retention rule wait, so the application lacks nothing. */
function hasOnlyEmptySnapshot<T>({ offset, replaced }: Unread<T>, batch: Batch<T>): boolean {
  return offset === undefined && !replaced && isOfEmptyStream(batch)
}

function isOfEmptyStream<T>(batch: Batch<T>): boolean {
  return batch.upToDate && !batch.snapshot && Number(batch.offset) === 0
}
