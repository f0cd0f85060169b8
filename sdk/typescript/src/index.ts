export type { AnswerEvent, EndReason } from "./answer.js"
export { finishInterrupted, stopAnswer, writeAnswer } from "./answer.js"
export type { Bucket, BucketBatch, Changes, StreamEntry } from "./bucket.js"
export type { CallOptions, ClientOptions, ConnectionState } from "./connection.js"
export type { Token } from "./credential.js"
export { Conflict, HeadwaterError } from "./errors.js"
export { frame, Unframer } from "./frames.js"
export type { RequestOptions } from "./headwater.js"
export { Headwater } from "./headwater.js"
export type { Key, KeyOptions, Keys } from "./keys.js"
export { signLink } from "./link.js"
export type { Position } from "./positions.js"
export type { Batch, FollowOptions, ReadOptions } from "./reader.js"
export type { Gap } from "./retention.js"
export type { Replica, SharedLog, SharedLogOptions } from "./shared-log.js"
export { openSharedLog } from "./shared-log.js"
export type {
  AppendOptions,
  CloseOptions,
  CreateOptions,
  ForkOptions,
  Link,
  Stream,
  StreamHead,
} from "./stream.js"
export type { Subscription, SubscriptionInfo, SubscriptionOptions } from "./subscription.js"
export type { Update } from "./update.js"
export type { Cursor, Wake } from "./wake.js"
export type { Handler, ProcessOptions, WorkOptions } from "./worker.js"
export type { Writer, WriterOptions } from "./writer.js"
