// Each write of the clients. `prepare` returns `run`, which makes it through a client, and
// `isStored`, which asks the server. Without `clients`, all have it.

import { randomUUID } from "node:crypto"
import { BINARY, base64, until } from "./context.mjs"

export const PACKAGES = ["typescript", "chromium", "python", "python-async", "rust", "rust-async"]
export const PROGRAMS = [...PACKAGES, "cli"]
const TOOLS = ["cli", "console"]

const nameOf = (path) => path.split("/").at(-1)

/** A stream with the message 0. */
export async function filledStream({ stream, append, direct }) {
  const path = await stream()
  const offset = (await append(path, 0)).headers.get("stream-next-offset")
  return { path, offset, info: async () => (await direct("GET", `${path}/info`)).body }
}

/** A subscription to one stream, which is pending. */
async function pendingSubscription({ bucket, stream, append, direct }) {
  const path = await stream()
  const subscription = randomUUID()
  const url = `/-/subscriptions/${bucket}/${subscription}`
  const wake_stream = nameOf(await stream())
  await direct("PUT", url, { type: "pull-wake", streams: [nameOf(path)], wake_stream })
  await append(path, 0)
  const members = { bucket, subscription, stream: nameOf(path), wake_stream }
  return { url, members, info: async () => (await direct("GET", url)).body }
}

/** `isStored` gets the stream's metadata. */
const toStream = (op, members, isStored, clients) => ({
  clients,
  async prepare(context) {
    const { path, offset, info } = await filledStream(context)
    if (op === "retain") await context.direct("PUT", `${path}/snapshot/${offset}`, 0)
    return {
      run: (call) => call(op, { path, offset, ...members }),
      isStored: async () => isStored(await info()),
    }
  },
})

/** `isStored` gets the subscription. */
const toSubscription = (op, more, isStored, clients) => ({
  clients,
  async prepare(context) {
    const { members, info } = await pendingSubscription(context)
    return {
      run: (call) => call(op, { ...members, ...more }),
      isStored: async () => isStored(await info()),
    }
  },
})

/** A worker goes on after a failure, so its first report counts as its result. */
const ofWorker = (requests) => ({
  clients: PROGRAMS,
  requests,
  async prepare(context) {
    const { members, info } = await pendingSubscription(context)
    const isStored = async () => (await info()).pending_streams === 0
    async function run(call) {
      const worker = call("work", { ...members, report_errors: true })
      const report = () => worker.items.find(({ error }) => error)
      await until(() => worker.isDone() || report() || isStored())
      if (worker.isDone()) return worker
      await worker.cancel()
      if (report()) throw new Error(report().error)
    }
    return { run, isStored }
  },
})

const hasRecords = (count) => (info) => info.next_record === count
const isClosed = ({ status }) => status === "Closed"
const hasStreams = (count) => (info) => info.streams.length === count

export const WRITES = {
  append: toStream("append", { messages: [1] }, hasRecords(2)),
  writer: toStream("write", { messages: [1, 2] }, hasRecords(3), PROGRAMS),
  close: toStream("close", {}, isClosed),
  "stop of an answer": toStream("stop_answer", {}, isClosed, PACKAGES),
  snapshot: toStream("publish_snapshot", { snapshot: "state" }, (info) => info.snapshot !== null),
  retention: toStream("retain", {}, (info) => info.retained_offset > 0),
  rule: toStream("set_rule", { rule: "max-age=7d" }, (info) => Boolean(info.retention_rule)),
  pause: toSubscription("pause", {}, (info) => info.paused),
  seek: toSubscription("seek", { offset: "now" }, (info) => info.pending_streams === 0),
  "link of a stream": toSubscription("link_stream", { stream: "new" }, hasStreams(2), PROGRAMS),
  "unlink of a stream": toSubscription("unlink_stream", {}, hasStreams(0), PROGRAMS),
  claim: ofWorker(/\/claim\b/),
  acknowledgement: ofWorker(/\/ack\b/),

  // The server refuses these two, but it would answer a GET in their place with 200.
  "conflicting stream": {
    ...toStream("create", { attrs: { a: 1 } }, () => false, PROGRAMS),
    isRefused: true,
  },
  "conflicting subscription": {
    ...toSubscription("subscribe", { pattern: "other-*" }, () => false, PROGRAMS),
    isRefused: true,
  },

  batch: {
    clients: PROGRAMS,
    async prepare({ stream, stored }) {
      const path = await stream(undefined, { "content-type": BINARY.content_type })
      return {
        run: (call) => call("write", { path, ...BINARY, messages: ["a", "b"].map(base64) }),
        isStored: async () => (await stored(path)) !== "",
      }
    },
  },
  "concurrent appends": {
    clients: PACKAGES,
    async prepare({ streams, stored }) {
      const paths = await streams(5)
      return {
        async run(call) {
          const appends = paths.map((path) => call("append", { path, messages: [1] }))
          await Promise.allSettled(appends)
          await Promise.any(appends).catch(({ errors }) => Promise.reject(errors[0]))
        },
        isStored: async () => (await Promise.all(paths.map(stored))).flat().length === paths.length,
      }
    },
  },
  update: {
    clients: PACKAGES,
    async prepare({ stream, stored }) {
      const path = await stream()
      return {
        run: (call) => call("state_update", { path, messages: [1] }),
        isStored: async () => (await stored(path)).length === 1,
      }
    },
  },
  "update of several streams": {
    clients: PACKAGES,
    async prepare({ streams, stored }) {
      const paths = await streams(2)
      return {
        run: (call) => call("state_update_all", { paths, events: [[-1], [1]] }),
        isStored: async () => (await Promise.all(paths.map(stored))).flat().length === 2,
      }
    },
  },
  attributes: {
    async prepare({ stream, stored }) {
      const path = await stream()
      return {
        run: (call) => call("set_attrs", { path, attrs: { a: 1 } }),
        isStored: async () => (await stored(`${path}/attrs`)).a === 1,
      }
    },
  },
  "merged attributes": {
    clients: PACKAGES,
    async prepare({ stream, stored }) {
      const path = await stream()
      return {
        run: (call) => call("merge_attrs", { path, attrs: { a: 1 } }),
        isStored: async () => (await stored(`${path}/attrs`)).a === 1,
      }
    },
  },
  "new stream": {
    prepare: ({ bucket, exists }) => ({
      run: (call) => call("create", { path: `/${bucket}/created` }),
      isStored: () => exists(`/${bucket}/created`),
    }),
  },
  fork: {
    async prepare(context) {
      const { path } = await filledStream(context)
      const to = `${path}-fork`
      return { run: (call) => call("fork", { path, to }), isStored: () => context.exists(to) }
    },
  },
  "deletion of a stream": {
    async prepare({ stream, exists }) {
      const path = await stream()
      return {
        run: (call) => call("delete", { path }),
        isStored: async () => !(await exists(path)),
      }
    },
  },
  "new bucket": {
    prepare: ({ bucket, exists }) => ({
      run: (call) => call("create_bucket", { bucket: `${bucket}-new` }),
      isStored: () => exists(`/${bucket}-new`),
    }),
  },
  "deletion of a bucket": {
    async prepare({ bucket, direct, exists }) {
      await direct("PUT", `/${bucket}-old`)
      return {
        run: (call) => call("delete_bucket", { bucket: `${bucket}-old` }),
        isStored: async () => !(await exists(`/${bucket}-old`)),
      }
    },
  },
  "new subscription": {
    clients: PROGRAMS,
    async prepare({ bucket, stream, exists }) {
      const wake_stream = nameOf(await stream())
      const members = { bucket, subscription: "new", pattern: "order-*", wake_stream }
      return {
        run: (call) => call("subscribe", members),
        isStored: () => exists(`/-/subscriptions/${bucket}/new`),
      }
    },
  },
  "deletion of a subscription": {
    clients: PROGRAMS,
    async prepare(context) {
      const { url, members } = await pendingSubscription(context)
      return {
        run: (call) => call("unsubscribe", members),
        isStored: async () => !(await context.exists(url)),
      }
    },
  },
  "new key": {
    prepare: ({ bucket, stored }) => ({
      run: (call) => call("create_key", { scopes: [`${bucket}:read`], label: bucket }),
      isStored: async () => (await stored("/-/keys")).keys.some(({ label }) => label === bucket),
    }),
  },
  "revocation of a key": {
    async prepare({ bucket, key, stored }) {
      const { key_id } = await key(`${bucket}:read`)
      return {
        run: (call) => call("revoke_key", { key_id }),
        isStored: async () => (await stored("/-/keys")).keys.every((key) => key.key_id !== key_id),
      }
    },
  },
  limits: {
    clients: TOOLS,
    prepare: ({ bucket, stored }) => ({
      run: (call) => call("set_limits", { bucket, max_streams: 777 }),
      isStored: async () => (await stored(`/-/limits/${bucket}`)).max_streams === 777,
    }),
  },
}
