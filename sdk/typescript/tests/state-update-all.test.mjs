// What `updateAll` has beyond the shared scenarios of sdk/scenarios/tests/transactions.mjs.

import assert from "node:assert/strict"
import { spawnSync } from "node:child_process"
import { join } from "node:path"
import { test } from "node:test"
import { Headwater, updateAll } from "headwater-client"
import { LIST, SUM } from "./state-support.mjs"
import { messagesOf, newPath, range, SURFACES, setUp, until } from "./support.mjs"

const { server, client } = await setUp()

const newHandle = (definition = SUM, options = {}) =>
  client.stream(newPath()).state(definition, { create: true, ...options })
const statesOf = (handles) => Promise.all(handles.map(async (each) => (await each.load()).state))

/** A client whose atomic requests go to `intercept(send)`. */
function interceptedClient(intercept, options) {
  const intercepted = (url, init) =>
    url.pathname.startsWith("/-/append")
      ? intercept(() => fetch(url, init), init)
      : fetch(url, init)
  return new Headwater(server.url, "token", { fetch: intercepted, ...options })
}

for (const surface of SURFACES) {
  test(`${surface}: the handles have different definitions and content types`, async () => {
    const text = client.stream(newPath(surface), { contentType: "text/plain" })
    const handles = [
      text.state(LIST, { create: true }),
      client.stream(newPath(surface)).state(SUM, { create: true }),
    ]
    const decide = ([lines, sum]) => [[`${lines.length}`, "ü"], [sum + 1]]
    await updateAll(handles, decide)
    const { results } = await updateAll(handles, decide, { key: 7 })
    assert.deepEqual(await statesOf(handles), [["0", "ü", "2", "ü"], 3])
    for (const [index, { events, duplicate, ...loaded }] of results.entries()) {
      assert.deepEqual(loaded, await handles[index].load())
    }
    assert.equal((await updateAll(handles, decide, { key: "7" })).duplicate, true)
    assert.deepEqual(await messagesOf(text.read()), ["0", "ü", "2", "ü"])
  })
}

test("wrong arguments and decisions are clear errors, and store nothing", async () => {
  const handles = [newHandle(), newHandle(LIST)]
  await updateAll(handles, () => [[1], [1]])
  const foreign = new Headwater(server.url).stream(newPath()).state(SUM)
  await assert.rejects(updateAll([handles[0], foreign], assert.fail), /from one client/)
  for (const wrong of [
    undefined,
    handles[0],
    [client.stream(newPath())],
    Array(1001).fill(foreign),
  ]) {
    await assert.rejects(updateAll(wrong, assert.fail), /an array of 1 to 1000 state handles/)
  }
  for (const wrong of [undefined, [1, 1], [[1]], [[1], [1], [1]], [[1], null], Array(2)]) {
    await assert.rejects(
      updateAll(handles, () => wrong),
      /events for each of 2 handles/,
    )
  }
  await assert.rejects(
    updateAll(handles, () => [[1], []]),
    /no event for demo\//,
  )
  await assert.rejects(
    updateAll(handles, () => [[1], ["poison"]]),
    /cannot fold/,
  )
  const changeAndRefuse = ([, list]) => list.splice(0) && []
  await updateAll(handles, changeAndRefuse)
  assert.deepEqual(await statesOf(handles), [1, [1]])
})

test("each handle holds back its rule, and publishes its snapshots", async () => {
  const streams = range(2).map(() => client.stream(newPath()))
  const options = { create: { retentionRule: "max-age=1h" }, snapshotEvery: 2 }
  const handles = streams.map((stream) => stream.state(SUM, options))
  const { results } = await updateAll(handles, () => [[1], [1, 2]])
  const heads = await Promise.all(streams.map((stream) => stream.head()))
  assert.deepEqual(
    heads.map(({ snapshotOffset }) => Number(snapshotOffset)),
    [0, Number(results[1].offset)],
  )
})

test("a refusal on states that never held together is decided again", async () => {
  const paths = [newPath(), newPath()]
  const own = paths.map((path) => client.stream(path).state(SUM, { create: true }))
  await updateAll(own, () => [[10], [0]])
  let hasReadFirst = false
  let moved
  async function tearing(url, init) {
    const isSecond = decodeURIComponent(url.pathname).startsWith(paths[1])
    if (isSecond) {
      moved ??= until(() => hasReadFirst).then(() => updateAll(own, () => [[-10], [10]]))
      await moved
    }
    const response = await fetch(url, init)
    hasReadFirst = true
    return response
  }
  const reader = new Headwater(server.url, "token", { fetch: tearing })
  const sums = []
  function decide([one, other]) {
    sums.push(one + other)
    return one + other === 10 ? [[0], [0]] : []
  }
  const handles = paths.map((path) => reader.stream(path).state(SUM))
  const { results } = await updateAll(handles, decide)
  assert.deepEqual(sums, [20, 10])
  assert.deepEqual(results[0].events, [0])
})

test("the retry of a call without a key states its age for each stream", async () => {
  const bodies = []
  const lossy = interceptedClient(async (send, { body }) => {
    const response = await send()
    if (bodies.push(Buffer.from(body).toString()) === 1) throw new TypeError("fetch failed")
    return response
  })
  const handles = range(2).map(() => lossy.stream(newPath()).state(SUM, { create: true }))
  await updateAll(handles, () => [[1], [2]])
  assert.deepEqual(
    bodies.map((body) => body.split("retry_age_ms").length - 1),
    [0, 2],
  )
  assert.deepEqual(await statesOf(handles), [1, 2])
})

test("an update that waits for either handle shares the outage", async () => {
  const down = interceptedClient(() => new Response("", { status: 503 }), { retryForMs: 1000 })
  const handles = range(2).map(() => down.stream(newPath()).state(SUM, { create: true }))
  const failing = updateAll(handles, () => [[1], [1]])
  const waiting = handles[0].update(assert.fail)
  await assert.rejects(failing, { status: 503 })
  await assert.rejects(waiting, { status: 503 })
})

test("each handle has its own types of events and state", () => {
  const compiler = join(import.meta.dirname, "../node_modules/.bin/tsc")
  const flags = "--ignoreConfig --noEmit --strict --skipLibCheck --module nodenext --rootDir ."
  const args = [...flags.split(" "), "update-all-types.ts"]
  const tsc = spawnSync(compiler, args, { cwd: import.meta.dirname })
  assert.equal(tsc.status, 0, String(tsc.stdout))
})
