// A handler of a pool sets the alarm of its stream, and gets a batch when that is due.

import assert from "node:assert/strict"
import { text } from "node:stream/consumers"
import { until } from "./context.mjs"
import { finish, jobsOfWebhook, POOL, PULLED, pendingJobs, sentAcks } from "./jobs.mjs"

/** These times are in Unix milliseconds. */
const PAST = 1_000_000_000_000
const FUTURE = 4_000_000_000_000

const micros = (ms) => 1000 * ms

/** For each call of the handler, its messages or the time of its alarm. */
const callsOf = (worker, id = "job-0") =>
  worker.items.filter(({ stream }) => stream === id).map(({ messages, alarm }) => alarm ?? messages)

const errorsOf = (worker) => worker.items.flatMap(({ error }) => error ?? [])

/** A pool whose stream `job-0` has these messages, and this alarm if there is one. */
async function poolWith(context, messages, alarm_at_ms) {
  const jobs = await pendingJobs(context, 1, POOL, messages)
  const cursors = [{ stream: "job-0", offset: "oldest", alarm_at_ms }]
  await context.direct("POST", `${jobs.url}/seek`, { cursors })
  return {
    ...jobs,
    /** Waits until nothing is pending, and returns the alarm that is left. */
    async alarmAtRest() {
      await until(async () => {
        const { pending_streams, leased_streams } = await jobs.info()
        return pending_streams + leased_streams === 0
      })
      return (await jobs.cursor("job-0")).alarm_at_ms
    },
  }
}

const respondWith = (response, value) =>
  response.writeHead(200, { "content-type": "application/json" }).end(JSON.stringify(value))

export default {
  async "an alarm rings once at its time, which is rounded up, and can set the next"(context) {
    const jobs = await poolWith(context, [1])
    const [first, second] = [Date.now() + 300, Date.now() + 600]
    const worker = jobs.work({ alarms: { 1: micros(first) - 750, [first]: micros(second) } })
    await until(() => worker.items.length === 3)
    assert.ok(Date.now() >= second)
    assert.equal(await jobs.alarmAtRest(), null)
    assert.deepEqual(callsOf(worker), [[1], first, second])
    assert.deepEqual(worker.items[1].messages, [])
    assert.equal(context.proxy.matching(/\/job-|\/-\/read/).length, 1)
  },

  async "a later turn keeps, replaces or clears an alarm"(context) {
    const jobs = await poolWith(context, [1, 0])
    const alarms = { 1: micros(FUTURE), 3: micros(FUTURE + 1), 4: null }
    jobs.work({ alarms, max_batch: 1 })
    const left = [await jobs.alarmAtRest()]
    for (const message of [2, 3, 4]) {
      await context.append(`/${context.bucket}/job-0`, message)
      await finish(jobs)
      left.push(await jobs.alarmAtRest())
    }
    assert.deepEqual(left, [FUTURE, FUTURE, FUTURE + 1, null])
  },

  async "the earliest time sets an alarm, and does not clear it"(context) {
    const jobs = await poolWith(context, [7])
    const worker = jobs.work({ alarms: { 7: 0 } })
    await until(() => worker.items.length === 2)
    assert.deepEqual(callsOf(worker), [[7], 1])
  },

  async "a due alarm comes after the messages, unless they have changed it"(context) {
    // These messages leave the alarm alone, set the same time, clear it, and move it.
    const alarms = { 11: micros(PAST), 12: null, 13: micros(FUTURE) }
    const jobs = await pendingJobs(context, 4, POOL, [0])
    for (const [index, stream] of jobs.ids.entries()) {
      await context.append(`/${context.bucket}/${stream}`, 10 + index, 0)
    }
    const cursors = jobs.ids.map((stream) => ({ stream, record: 1, alarm_at_ms: PAST }))
    await context.direct("POST", `${jobs.url}/seek`, { cursors })
    const worker = jobs.work({ alarms, max_batch: 1 })
    await until(async () => (await jobs.info()).pending_streams === 0 && worker.items.length >= 10)
    const { streams } = await jobs.info()
    assert.deepEqual(
      streams.map(({ path, alarm_at_ms }) => [callsOf(worker, path), alarm_at_ms]),
      [
        [[[10], [0], PAST], null],
        [[[11], [0], PAST], null],
        [[[12], [0]], null],
        [[[13], [0]], FUTURE],
      ],
    )
  },

  async "a batch that throws sets no alarm, and a finished one keeps its own"(context) {
    const jobs = await poolWith(context, [1, 2])
    const alarms = { 1: micros(FUTURE), 2: null }
    jobs.work({ alarms, max_batch: 1, fail_at: 2, retry_after_ms: 600_000 })
    await until(async () => (await jobs.cursor("job-0")).attempt === 2)
    const { acked_record, alarm_at_ms } = await jobs.cursor("job-0")
    assert.deepEqual([acked_record, alarm_at_ms], [1, FUTURE])
  },

  async "an alarm whose handler fails rings again, without the messages before it"(context) {
    const jobs = await poolWith(context, [1], PAST)
    const worker = jobs.start("work")
    for (const status of [200, 500, 200]) {
      await jobs.areRunning(1)
      assert.equal((await jobs.cursor("job-0")).alarm_at_ms, PAST)
      jobs.end(status)
    }
    assert.equal(await jobs.alarmAtRest(), null)
    assert.deepEqual(callsOf(worker), [[1], PAST, PAST])
  },

  async "a handler cannot set an alarm that an older server would ignore"(context) {
    const jobs = await pendingJobs(context, 1, POOL)
    context.proxy.always(/\/(claim|ack)/, async ({ response, forward }) => {
      const withoutAlarms = (name, value) => (name.startsWith("alarm_") ? undefined : value)
      respondWith(response, JSON.parse(await text(await forward()), withoutAlarms))
    })
    const worker = jobs.work({ alarms: { 1: micros(FUTURE) }, report_errors: true })
    await until(async () => errorsOf(worker)[0] && (await jobs.cursor("job-0")).attempt > 1)
    assert.match(errorsOf(worker)[0], /UPGRADE_INCOMPLETE.*0\.14\.0/)
    assert.deepEqual(await jobs.pending(), ["job-0"])
  },

  async "a turn whose alarm is refused during an upgrade fails, and comes again"(context) {
    const jobs = await poolWith(context, [1])
    const refusal = { status: 409, code: "UPGRADE_INCOMPLETE", detail: "an older node runs" }
    context.proxy.inject(/\/ack/, ({ response }) => respondWith(response, { results: [refusal] }))
    const worker = jobs.work({ alarms: { 1: micros(FUTURE) }, report_errors: true })
    assert.equal(await jobs.alarmAtRest(), FUTURE)
    const [, { acks, done, error }] = await sentAcks(context)
    assert.deepEqual([acks, done], [[], true])
    assert.match(error, /UPGRADE_INCOMPLETE/)
    await worker.cancel()
    assert.deepEqual([callsOf(worker), errorsOf(worker).length], [[[1], [1]], 1])
  },

  async "a subscription with a wake stream has no alarms"(context) {
    const jobs = await pendingJobs(context, 1, PULLED)
    const worker = jobs.work({ alarms: { 1: micros(FUTURE) }, report_errors: true })
    await until(() => errorsOf(worker)[0])
    assert.match(errorsOf(worker)[0], /only a pool has alarms/)
    assert.deepEqual(await jobs.pending(), ["job-0"])
  },

  async "a webhook has no alarms"(context) {
    const { jobs, webhook } = await jobsOfWebhook(context, 1)
    const members = { ...webhook, alarms: { 1: micros(FUTURE) }, report_errors: true }
    const processing = jobs.start("process_webhook", members)
    await processing
    assert.match(errorsOf(processing)[0], /only a pool has alarms/)
    assert.deepEqual(await jobs.pending(), ["job-0"])
  },
}
