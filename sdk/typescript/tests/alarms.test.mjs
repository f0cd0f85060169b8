// The times that `setAlarm` takes, and when it can be called. The scenarios have the rules.

import assert from "node:assert/strict"
import { test } from "node:test"
import { newPool, work } from "./pool-support.mjs"
import { setUp, until } from "./support.mjs"

const { client } = await setUp()

test("an alarm takes a date, and its batch can be posted to another thread", async (t) => {
  const deadline = new Date("2020-01-01T12:00:00Z")
  const copies = []
  function handler(batch) {
    copies.push(structuredClone(batch))
    for (const wrong of [new Date("never"), Number.NaN, Infinity, 2 ** 53, "2030-01-01", {}]) {
      assert.throws(() => batch.setAlarm(wrong), { name: "TypeError", message: /valid Date/ })
    }
    assert.throws(() => batch.setAlarm(deadline.toJSON()), /not a value of the type string$/)
    assert.throws(() => batch.setAlarm(Object.create(null)), /not a value of the type object$/)
    assert.throws(() => batch.setAlarm(new Date("never")), /not Invalid Date$/)
    if (!batch.alarm) batch.setAlarm(deadline)
  }
  const { errors } = work(t, client, await newPool(client, 1), { handler })
  await until(() => copies.length === 2)
  assert.deepEqual([errors, ...copies.map(({ alarm }) => alarm)], [[], undefined, deadline])
})

test("a number in another unit than milliseconds is refused, but a date can be any time", async (t) => {
  const [now, alarms] = [Date.now(), []]
  function handler({ alarm, setAlarm }) {
    if (alarm) return alarms.push(alarm)
    for (const wrong of [1, 60_000, now / 1000, 1e11]) {
      assert.throws(() => setAlarm(wrong), { name: "RangeError", message: /seconds or a duration/ })
    }
    for (const wrong of [1e14 + 1, now * 1000]) {
      assert.throws(() => setAlarm(wrong), { name: "RangeError", message: /microseconds$/ })
    }
    for (const right of [0, 1e11 + 1, now, 1e14, new Date(now * 1000), new Date(60_000)]) {
      setAlarm(right)
    }
  }
  const { errors } = work(t, client, await newPool(client, 1), { handler })
  await until(() => alarms.length + errors.length > 0)
  assert.deepEqual([errors, alarms], [[], [new Date(60_000)]])
})

test("an alarm cannot be set after the handler has returned", async (t) => {
  const [jobs, batches] = [await newPool(client, 1), []]
  work(t, client, jobs, { handler: (batch) => batches.push(batch) })
  await jobs.has(0, 0)
  assert.throws(() => batches[0].setAlarm(null), /only while its handler runs/)
})

test("the batch of an alarm says whether its stream is closed", async (t) => {
  const [jobs, closed] = [await newPool(client, 2), {}]
  async function handler(batch) {
    if (batch.alarm) return Object.assign(closed, { [batch.id]: batch.closed })
    if (batch.id === "job-0") await jobs.bucket.stream(batch.id).close()
    batch.setAlarm(0)
  }
  work(t, client, jobs, { handler })
  await until(() => Object.keys(closed).length === 2)
  assert.deepEqual(closed, { "job-0": true, "job-1": false })
})
