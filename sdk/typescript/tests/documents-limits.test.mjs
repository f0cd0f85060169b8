// `QUEUE_FULL` advises only what its caller can do.

import assert from "node:assert/strict"
import { test } from "node:test"
import { join, joinLoaded, type, YJS } from "./documents.mjs"
import { BINARY, newPath, setUp } from "./support.mjs"

const { client } = await setUp()
const MIB = 1 << 20
const create = () => client.stream(newPath(), BINARY).create()

test("a document above the limit is refused, and can be stored as the error says", async (t) => {
  const [stream, doc] = [await create(), YJS.create()]
  doc.getMap("map").set("file", new Uint8Array(33 * MIB))
  const refused = { code: "QUEUE_FULL", message: /publishSnapshot, at offset 0/ }
  await assert.rejects(join(t, YJS, stream, { doc }).log.flush(), refused)

  await stream.publishSnapshot((await stream.head()).offset, YJS.save(doc))
  const { log } = join(t, YJS, stream, { doc })
  type(YJS, doc, "a")
  await log.flush()
  const reader = await joinLoaded(t, YJS, stream)
  assert.deepEqual([reader.doc.getMap("map").get("file").length, reader.text()], [33 * MIB, "a"])
})

test("a log whose queue is full does not advise a writer's option", async (t) => {
  const { doc, errors } = join(t, YJS, await create(), { closeTimeoutMs: 0 })
  doc.getMap("map").set("small", new Uint8Array(MIB))
  doc.getMap("map").set("large", new Uint8Array(31 * MIB))
  assert.equal(errors[0].code, "QUEUE_FULL")
  assert.match(errors[0].message, /bytes of updates wait for the server/)
})

test("a writer advises flush only for a message that fits its queue", async () => {
  const writer = (await create()).writer({ maxQueueBytes: 3 })
  assert.throws(() => writer.append(new Uint8Array(4)), /4 bytes is larger than the whole queue/)
  writer.append(new Uint8Array(2))
  assert.throws(() => writer.append(new Uint8Array(2)), /flush\(\), or raise maxQueueBytes/)
  await writer.close()
})
