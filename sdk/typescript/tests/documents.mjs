// What the tests of shared documents need: one interface for three kinds of state, and a proxy.

import { Headwater, openSharedLog } from "headwater-client"
import { editLoroDoc, syncLoroDoc } from "headwater-client/loro"
import { editYDoc, syncYDoc } from "headwater-client/yjs"
import { LoroDoc, LoroMap } from "loro-crdt"
import * as Y from "yjs"
import { drop, openProxy, refuse, through } from "../../scenarios/tests/proxy.mjs"
import { BINARY, until } from "./support.mjs"

export const YJS = {
  name: "Yjs",
  create: () => new Y.Doc(),
  sync: syncYDoc,
  editStored: editYDoc,
  text: (doc) => doc.getText("text").toString(),
  edit: (doc, change) => doc.transact(() => change(doc.getText("text"), doc.getMap("map"))),
  state: (doc) => [doc.getText("text").toString(), doc.getMap("map").toJSON()],
  save: (doc) => Y.encodeStateAsUpdate(doc),
  merge: (doc, update) => Y.applyUpdate(doc, update, "another provider"),
  onEdit: (doc, send) => doc.on("update", (update, _, __, { local }) => local && send(update)),
  nested: (map, key) => map.set(key, new Y.Map()),
}

export const LORO = {
  name: "Loro",
  create: () => new LoroDoc(),
  sync: syncLoroDoc,
  editStored: (...args) => editLoroDoc(LoroDoc, ...args),
  text: (doc) => doc.getText("text").toString(),
  edit(doc, change) {
    change(doc.getText("text"), doc.getMap("map"))
    doc.commit()
  },
  state: (doc) => [doc.getText("text").toString(), doc.getMap("map").toJSON()],
  save: (doc) => doc.export({ mode: "snapshot" }),
  merge: (doc, update) => doc.import(update),
  /** Loro 1.17 can panic on a snapshot if the document has begun with another one. */
  saveAsUpdate: (doc) => doc.export({ mode: "update" }),
  onEdit: (doc, send) => doc.subscribeLocalUpdates(send),
  nested: (map, key) => map.setContainer(key, new LoroMap()),
}

const parse = (bytes) => JSON.parse(Buffer.from(bytes))
const serialize = (value) => Buffer.from(JSON.stringify(value))

/** A set of strings through `openSharedLog`. Its text is all of them. */
export const SET = {
  name: "openSharedLog",
  create: () => Object.assign(new Set(), { listeners: [] }),
  sync(set, stream, options) {
    const add = (bytes) => {
      for (const item of parse(bytes)) set.add(item)
    }
    const log = openSharedLog(stream, {
      ...options,
      load: add,
      apply: (updates) => updates.forEach(add),
      makeSnapshot: () => serialize([...set]),
    })
    set.listeners.push((update) => log.send(update))
    return log
  },
  text: (set) => [...set].join(""),
  edit(set, change) {
    const insert = (_, item) => {
      set.add(item)
      for (const listener of set.listeners) listener(serialize([item]))
    }
    change({ insert })
  },
  onEdit: (set, send) => set.listeners.push(send),
}

export const type = (kind, doc, letters) =>
  kind.edit(doc, (text) => text.insert(text.length, letters))

/** The updates of a new document in which each of `texts` is typed. */
export function updatesOf(kind, ...texts) {
  const [doc, updates] = [kind.create(), []]
  kind.onEdit(doc, (update) => updates.push(update))
  for (const text of texts) type(kind, doc, text)
  return updates
}

export function copyOf(kind, original) {
  const doc = kind.create()
  kind.merge(doc, kind.save(original))
  return doc
}

/** Syncs a document until the test ends. */
export function join(t, kind, stream, { doc = kind.create(), ...options } = {}) {
  const errors = []
  const log = kind.sync(doc, stream, { onError: (error) => errors.push(error), ...options })
  t.after(() => log.close())
  const text = () => kind.text(doc)
  return {
    doc,
    log,
    errors,
    text,
    type: (letters) => type(kind, doc, letters),
    sees: (expected) => until(() => text() === expected),
  }
}

export async function joinLoaded(...args) {
  const editor = join(...args)
  await editor.log.whenLoaded
  return editor
}

export const tailOf = async (stream) => Number((await stream.head()).offset)

/** A client's own way to the server. It passes responses on as they arrive. */
export async function openRoute(t, server, token) {
  let isOnline = true
  let resumed
  async function* unlessPaused(chunks) {
    for await (const chunk of chunks) {
      await resumed
      yield chunk
    }
  }
  const route = { uploads: 0, refuses: () => false }
  const proxy = await openProxy(t, server.url)
  proxy.whenDown = drop
  proxy.rule = (request) => {
    if (!isOnline) return drop
    if (route.refuses(request)) return refuse(503)
    if (request.method === "PUT" && request.url.includes("/snapshot/")) route.uploads++
    return through(unlessPaused)
  }
  return Object.assign(route, {
    url: proxy.url,
    stream: (path) => new Headwater(proxy.url, token).stream(path, BINARY),
    /** Holds back the bodies of responses, until the returned function is called. */
    pauseResponses() {
      let resume
      resumed = new Promise((resolve) => {
        resume = resolve
      })
      return resume
    },
    setOnline(online) {
      isOnline = online
      if (!online) proxy.disconnect()
    },
  })
}
