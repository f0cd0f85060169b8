// The operations of sdk/scenarios, for Node.js and browsers.

import {
  drainAnswers,
  finishInterrupted,
  Headwater,
  RetryAfter,
  stopAnswer,
  updateAll,
  writeAnswer,
  writeScopes,
} from "headwater-client"

const clients = new Map()
const running = new Map()
const handles = new Map()

const EVENTS = { name: "events", version: 1, initial: [], fold: (all, event) => [...all, event] }

/** The token of the request's `caller`. Browsers have no async context, and no such scenario. */
const asyncHooks = globalThis.process?.getBuiltinModule("node:async_hooks")
const caller = asyncHooks && new asyncHooks.AsyncLocalStorage()

function fetchAsCaller(url, init) {
  const headers = new Headers(init.headers)
  if (caller.getStore()) headers.set("authorization", `Bearer ${caller.getStore()}`)
  return fetch(url, { ...init, headers })
}

const PER_CALLER = {
  token: [() => caller.getStore()],
  "slow token": [() => new Promise((go) => setTimeout(go, 20 * Math.random(), caller.getStore()))],
  http: [null, { fetch: fetchAsCaller }],
}

const fromBase64 = (text) => Uint8Array.from(atob(text), (letter) => letter.charCodeAt(0))
const toBytes = (data) => (typeof data === "string" ? new TextEncoder().encode(data) : data)
const toBase64 = (data) =>
  globalThis.Buffer?.from(data).toString("base64") ?? btoa(String.fromCharCode(...toBytes(data)))

function sleep(ms, signal) {
  signal.throwIfAborted()
  return new Promise((resolve, reject) => {
    const abort = () => reject(signal.reason)
    signal.addEventListener("abort", abort)
    setTimeout(() => resolve(signal.removeEventListener("abort", abort)), ms)
  })
}

function connect({ client, url, token, token_url, headers, multiplex, ...rest }) {
  async function renew() {
    const response = await fetch(token_url)
    if (response.status === 500) throw new Error("the token endpoint failed")
    return response.text()
  }
  const { retry_for_ms: retryForMs, timeout_ms: timeoutMs } = rest
  const cacheToken = rest.per_caller || rest.default_cache ? undefined : true
  const options = { retryForMs, timeoutMs, headers, multiplex, cacheToken }
  const [source, more] = PER_CALLER[rest.per_caller] ?? [token_url ? renew : token]
  clients.set(client, new Headwater(url, source, { ...options, ...more }))
}

function operations(request, signal, emit) {
  const { path, content_type: contentType, pause_ms } = request
  const client = clients.get(request.client)
  const stream = path && client.stream(path, { contentType })
  const subscription = () => client.bucket(request.bucket).subscription(request.subscription)
  const pause = () => pause_ms && sleep(pause_ms, signal)
  const messages = () =>
    request.messages.map((message) => (contentType ? fromBase64(message) : message))
  const shown = (batch) =>
    batch.messages.map((message) => (contentType ? toBase64(message) : message))
  function handleOf(path) {
    const name = `${request.client} ${path}`
    const options = { create: request.create, snapshotEvery: request.snapshot_every }
    if (!handles.has(name)) handles.set(name, client.stream(path).state(EVENTS, options))
    return handles.get(name)
  }
  let handlerCalls = 0
  async function handler({ bucket, id: name, messages, alarm, setAlarm }) {
    const id = request.op === "work_on_pools" ? `${bucket}/${name}` : name
    if (request.fail_once && handlerCalls++ === 0) throw new Error("the first call fails")
    emit({ stream: id, messages: shown({ messages }), alarm: alarm?.getTime() })
    // For a message or the time of an alarm, `alarms` has the next alarm in microseconds, or null.
    for (const key of alarm ? [alarm.getTime()] : messages) {
      const micros = request.alarms?.[key]
      if (micros !== undefined) setAlarm(micros === null ? null : micros / 1000)
    }
    if ("fail_at" in request && messages.includes(request.fail_at)) {
      const { retry_after_ms: delayMs, error } = request
      throw delayMs ? new RetryAfter(delayMs) : new Error(error)
    }
    await pause()
    const response = request.handler_url && (await fetch(`${request.handler_url}/${id}`))
    if (response?.status === 500) throw new Error("the handler fails")
  }
  const onError = (error, { bucket, id, cluster }) =>
    request.report_errors &&
    emit({ error: `${error}`, place: cluster ?? (bucket ? `${bucket}/${id}` : id) })
  const { concurrency, max_batch: maxBatch } = request
  const processing = { signal, onError, concurrency, maxBatch, contentType }
  return {
    client: () => connect(request),
    forget_token: () => client.forgetToken(),
    cancel: () => running.get(request.target)?.abort(),
    create: async () =>
      void (await stream.create({ attrs: request.attrs, ifMissing: request.if_missing })),
    append: () =>
      stream.append(messages(), { key: request.key, expectOffset: request.expect_offset, signal }),
    /** Returns `null` for each call that succeeds, and else its status. */
    append_each() {
      const begin = (call) => {
        const member = { ...request, ...call }
        const { append, close } = operations(member, signal, emit)
        return caller.run(member.caller, call.close ? close : append)
      }
      const statusOf = (call) =>
        begin(call).then(
          () => null,
          (error) => error.status ?? error.stack,
        )
      return Promise.all(request.calls.map(statusOf))
    },
    async write() {
      const writer = stream.writer({ signal, producerId: request.producer, epoch: request.epoch })
      for (const message of messages()) {
        writer.append(message)
        await pause()
      }
      await writer.flush()
      return { offset: writer.offset ?? null, incarnation: writer.incarnation ?? null }
    },
    async unsent() {
      const writer = stream.writer({ signal })
      for (const message of messages()) writer.append(message)
      emit("queued")
      await writer.flush().catch(() => {})
      return shown({ messages: writer.unsentMessages() })
    },
    async read() {
      const { offset, last, since_ms: since, record, before, times } = request
      const skipGaps = request.skip_gaps
      const options = { offset, last, since, record, before, times, skipGaps, signal }
      const batches = []
      for await (const batch of stream.read(options)) batches.push(batch)
      return {
        messages: batches.flatMap(shown),
        times: batches.flatMap((batch) => batch.times),
        batches: batches.map((batch) => ({
          record: batch.record ?? null,
          count: batch.messages.length,
          offset: batch.offset,
          up_to_date: batch.upToDate,
          gap: Boolean(batch.gap),
        })),
      }
    },
    async follow() {
      const { offset, record, skip_gaps: skipGaps } = request
      for await (const batch of stream.follow({ offset, record, skipGaps, signal })) {
        emit({ messages: shown(batch), gap: Boolean(batch.gap), record: batch.record ?? null })
        await pause()
      }
    },
    async changes() {
      for await (const { streams } of client.bucket(request.bucket).changes({ signal })) {
        emit(streams.map(({ id }) => id))
      }
    },
    async changes_by_attr() {
      const options = { attr: request.attr, prefix: request.prefix, attrs: true, signal }
      for await (const changes of client.bucket(request.bucket).changes(options)) {
        const { complete, unmatched, deleted } = changes
        const streams = Object.fromEntries(changes.streams.map(({ id, attrs }) => [id, attrs]))
        emit({ complete, streams, unmatched, deleted })
      }
    },
    async state_update() {
      function decide(state) {
        emit(state)
        return request.messages
      }
      const handle = request.lease ? handleOf(path).withLease(request.lease) : handleOf(path)
      return (await handle.update(decide, { signal })).state
    },
    async state_update_all() {
      const { paths, events, key, limit = Infinity } = request
      function decide(states) {
        emit(states)
        return states[0].length < limit ? events : []
      }
      const { duplicate, results } = await updateAll(paths.map(handleOf), decide, { key, signal })
      const states = results.map((result) => result.state)
      return { duplicate, states, events: results.map((result) => result.events) }
    },
    async state_follow() {
      for await (const { state } of handleOf(path).follow({ signal })) emit(state)
    },
    async project() {
      const { bucket, prefix, deletions } = request
      const options = { prefix, deletions, onCaughtUp: () => emit("caught_up"), signal }
      for await (const { id, messages, replaced, deleted } of client
        .bucket(bucket)
        .follow(options)) {
        const change = deleted ? "deleted" : replaced ? "replaced" : undefined
        emit({ stream: id, messages, change })
      }
    },
    fork: async () => void (await stream.fork(request.to, { offset: request.offset })),
    close: () => stream.close(),
    delete: () =>
      stream.delete("expect_offset" in request ? { expectOffset: request.expect_offset } : {}),
    head: async () => (await stream.head()).offset,
    link: async () => (await stream.link()).url,
    async bootstrap() {
      for await (const { snapshot } of stream.bootstrap({ skipGaps: request.skip_gaps })) {
        return snapshot && new TextDecoder().decode(snapshot)
      }
    },
    publish_snapshot: () =>
      stream.publishSnapshot(request.offset, new TextEncoder().encode(request.snapshot)),
    retain: () => stream.retain(request.offset),
    set_rule: () => stream.setRetentionRule(request.rule),
    create_bucket: async () => void (await client.bucket(request.bucket).create()),
    delete_bucket: () => client.bucket(request.bucket).delete(),
    async list() {
      const ids = []
      for await (const { id } of client.bucket(request.bucket).list()) ids.push(id)
      return ids
    },
    attrs: () => stream.attrs(),
    merge_attrs: () => stream.mergeAttrs(request.attrs),
    set_attrs: () => stream.setAttrs(request.attrs),
    answer() {
      async function* model() {
        for (const token of request.tokens) {
          await pause()
          yield token
        }
        if (request.silent) await new Promise(() => {})
      }
      return writeAnswer(stream, model(), { signal })
    },
    write_scopes: () =>
      writeScopes(stream, async () => (await fetch(request.load_url)).json(), { signal }),
    stop_answer: () => stopAnswer(stream),
    finish_interrupted() {
      const options = { silenceMs: request.limit_ms, signal }
      return finishInterrupted(client.bucket(request.bucket), request.prefix, options)
    },
    drain_answers: () =>
      drainAnswers(client.bucket(request.bucket), { timeoutMs: request.limit_ms }),
    async subscribe() {
      const { pattern, wake_stream: wakeStream, webhook_url: webhookUrl } = request
      const { pool, start, lease_ms: leaseMs } = request
      await subscription().create({ pattern, pool, start, wakeStream, webhookUrl, leaseMs })
    },
    unsubscribe: () => subscription().delete(),
    pause: () => subscription().pause(),
    seek: () => subscription().seek({ [request.stream]: request.offset }),
    link_stream: () => subscription().link([request.stream]),
    unlink_stream: () => subscription().unlink(request.stream),
    work: () => subscription().work(handler, processing),
    work_on_pools: () => client.pools(request.subscription).work(handler, processing),
    async process_webhook() {
      const wake = await client.verifyWebhook(request.body, request.signature)
      await subscription().process(wake, handler, processing)
    },
    verify_webhook: async () =>
      (await client.verifyWebhook(request.body, request.signature)).streams.map(({ id }) => id),
    create_key: () => client.keys.create({ scopes: request.scopes, label: request.label }),
    list_keys: async () => (await client.keys.list()).map(({ label }) => label),
    revoke_key: () => client.keys.revoke(request.key_id),
  }
}

export async function run(request, print) {
  const { id, op } = request
  const reply = (members) => op === "cancel" || print({ id, ...members })
  const cancel = new AbortController()
  running.set(id, cancel)
  try {
    const operation = operations(request, cancel.signal, (item) => reply({ item }))[op]
    const value = await (request.caller ? caller.run(request.caller, operation) : operation())
    reply({ value: value ?? null })
  } catch (error) {
    reply({ error: { status: error.status, code: error.code, detail: error.stack } })
  }
  running.delete(id)
}
