export type { AnswerEvent, EndReason } from "./answers/answer.js"
export { drainAnswers, finishInterrupted, stopAnswer, writeAnswer } from "./answers/answer.js"
export type { InterruptedOptions } from "./answers/interrupted.js"
export type { End } from "./answers/relay.js"
export type { Source } from "./answers/source.js"
export type { Bucket, Changes, ChangesOptions, ListOptions, StreamEntry } from "./bucket.js"
export type { Status as SharedLogStatus } from "./documents/options.js"
export type { Replica, SharedLog, SharedLogOptions } from "./documents/shared-log.js"
export { openSharedLog } from "./documents/shared-log.js"
export { Conflict, HeadwaterError } from "./errors.js"
export type { Bytes } from "./frames.js"
export { frame } from "./frames.js"
export type { RequestOptions } from "./headwater.js"
export { Headwater } from "./headwater.js"
export type { CallOptions, ClientOptions, ConnectionState, Fields } from "./http/connection.js"
export type { MaybeToken, Token } from "./http/credential.js"
export type { Key, KeyOptions, Keys } from "./keys.js"
export { signLink } from "./link.js"
export type { BucketBatch, BucketFollowOptions } from "./projection/follow.js"
export type { LiveOptions } from "./read/live.js"
export type { Position } from "./read/positions.js"
export type { Batch, FollowOptions, ReadOptions } from "./read/reader.js"
export type { Gap } from "./read/retention.js"
export type { RunItem } from "./runs/format.js"
export type { Run, RunFollowOptions } from "./runs/run.js"
export type { RunStoreOptions } from "./runs/store.js"
export { RunStore } from "./runs/store.js"
export type { RunSource } from "./runs/worker.js"
export type { Share } from "./scopes/write-scopes.js"
export { writeScopes } from "./scopes/write-scopes.js"
export type { Decide, Updated, UpdateOptions } from "./state/command.js"
export type { AnyStateDefinition, StateDefinition } from "./state/definition.js"
export type { Loaded, StateOrigin } from "./state/fold.js"
export type { StateHandle } from "./state/handle.js"
export type { StatesOptions } from "./state/handles.js"
export type { StateOptions } from "./state/options.js"
export type { DecideAll, EventsForAll, UpdatedAll } from "./state/update-all.js"
export { updateAll } from "./state/update-all.js"
export type {
  AppendOptions,
  CloseOptions,
  CreateOptions,
  ForkOptions,
  Link,
  LinkOptions,
  Stream,
  StreamHead,
  StreamOptions,
} from "./stream.js"
export type { Handler, ProcessOptions, WorkBatch, WorkOptions } from "./subscriptions/context.js"
export type { Pools } from "./subscriptions/pools.js"
export { RetryAfter } from "./subscriptions/retry-after.js"
export type {
  Subscription,
  SubscriptionInfo,
  SubscriptionOptions,
} from "./subscriptions/subscription.js"
export type { Cursor, Wake } from "./subscriptions/wake.js"
export { Unframer } from "./unframer.js"
export type { Writer, WriterOptions } from "./write/writer.js"
