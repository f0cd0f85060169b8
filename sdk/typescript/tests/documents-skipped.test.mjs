// Updates that a client cannot apply, and its snapshots.

import assert from "node:assert/strict"
import { test } from "node:test"
import { openSharedLog } from "headwater-client"
import { joinLoaded, LORO, SET, type, updatesOf, YJS } from "./documents.mjs"
import { BINARY, newPath, range, setUp, until } from "./support.mjs"

const { client } = await setUp()
const create = () => client.stream(newPath(), BINARY).create()
const garbage = (length) => new Uint8Array(length).fill(255)

async function afterSnapshot(stream) {
  const updates = []
  for await (const { messages } of stream.read({ bootstrap: true })) updates.push(...messages)
  return updates
}

/** A set of names, whose `apply` knows only some kinds of updates. */
async function openNames(t, stream, kinds) {
  const [names, errors] = [new Set(), []]
  const log = openSharedLog(stream, {
    keep: "none",
    apply(updates) {
      for (const { kind, name } of updates) {
        if (!kinds.includes(kind)) throw new Error(`unknown: ${kind}`)
        names.add(name)
      }
    },
    load: (snapshot) => JSON.parse(Buffer.from(snapshot)).map((name) => names.add(name)),
    makeSnapshot: () => Buffer.from(JSON.stringify([...names])),
    onError: (error) => errors.push(error.message),
  })
  t.after(() => log.close())
  await log.whenLoaded
  return { log, names, errors }
}

test("a new version gets the update that an old one has skipped, after its snapshots", async (t) => {
  const stream = await client.stream(newPath()).create()
  await stream.append([{ kind: "label", name: "new" }])
  const old = await openNames(t, stream, ["tag"])
  for (const name of ["a", "b", "c"]) {
    await stream.append([{ kind: "tag", name }])
    await until(() => old.names.has(name))
    await old.log.publish()
  }
  assert.ok(Number((await stream.head()).retainedOffset) > 0)
  assert.deepEqual(old.errors, ["unknown: label"])
  const { names } = await openNames(t, stream, ["tag", "label"])
  assert.deepEqual([...names], ["a", "b", "c", "new"])
})

for (const kind of [YJS, LORO, SET]) {
  test(`${kind.name}: one copy of a bad update follows each snapshot`, async (t) => {
    const stream = await create()
    await stream.append([garbage(9), ...updatesOf(kind, "a"), garbage(9)])
    for (const _ of range(2)) {
      const { log, errors, text } = await joinLoaded(t, kind, stream, { keep: "none" })
      await log.publish()
      log.close()
      assert.deepEqual([text(), errors.length], ["a", 1])
      assert.deepEqual(await afterSnapshot(stream), [garbage(9)])
    }
  })

  test(`${kind.name}: a client that has skipped too much publishes nothing`, async (t) => {
    const stream = await create()
    await stream.append([garbage(600_000), garbage(600_001)])
    const ada = await joinLoaded(t, kind, stream)
    t.mock.method(console, "warn", () => {})
    await assert.rejects(ada.log.publish(), /publishes no snapshot/)
    ada.type("a")
    await ada.log.flush()
    await until(() => ada.errors.some(({ message }) => /publishes no snapshot/.test(message)))
    assert.deepEqual([ada.log.status, (await stream.head()).snapshotOffset], ["live", null])
  })
}

test("Loro: an edit from before a shallow snapshot survives later snapshots", async (t) => {
  const [stream, full] = [await create(), LORO.create()]
  type(LORO, full, "a")
  const offline = full.fork()
  type(LORO, full, "b")
  const offset = await stream.append([LORO.saveAsUpdate(full)])
  const frontiers = full.frontiers()
  await stream.publishSnapshot(offset, full.export({ mode: "shallow-snapshot", frontiers }))
  LORO.onEdit(offline, (update) => void stream.append([update]))
  LORO.edit(offline, (text) => text.insert(0, "x"))
  await until(async () => (await stream.head()).offset !== offset)

  // A newcomer's document is shallow, so it cannot show the edit.
  const newcomer = await joinLoaded(t, LORO, stream, { keep: "none" })
  assert.deepEqual([newcomer.text(), newcomer.errors.length], ["ab", 1])
  await newcomer.log.publish()
  for (const _ of range(2)) {
    const editor = await joinLoaded(t, LORO, stream, { doc: full.fork(), keep: "none" })
    assert.deepEqual([editor.text(), editor.errors], ["xab", []])
    await editor.log.publish()
    editor.log.close()
  }
})
