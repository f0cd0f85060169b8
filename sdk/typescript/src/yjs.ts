import { type Awareness, applyAwarenessUpdate, encodeAwarenessUpdate } from "y-protocols/awareness"
import { applyUpdate, type Doc, encodeStateAsUpdate, transact } from "yjs"
import { openSharedLog, type SharedLog, type SharedLogOptions } from "./shared-log.js"
import type { Stream } from "./stream.js"

const PRESENCE_THROTTLE_MS = 100
const PRESENCE_SNAPSHOT_BYTES = 32 << 10

/** Syncs a Yjs document through a binary stream. Content that it already has is sent too. */
export function syncYDoc(doc: Doc, stream: Stream<Uint8Array>, options: SharedLogOptions = {}) {
  const load = (update: Uint8Array) => applyUpdate(doc, update, log)
  const apply = (updates: Uint8Array[]) => transact(doc, () => updates.forEach(load), log, false)
  const makeSnapshot = () => encodeStateAsUpdate(doc)
  const log: SharedLog<Uint8Array> = openSharedLog(stream, {
    ...options,
    load,
    apply,
    makeSnapshot,
  })
  const send = (update: Uint8Array, origin: unknown) => {
    if (origin !== log) log.send(update)
  }
  doc.on("update", send)
  log.signal.addEventListener("abort", () => doc.off("update", send))
  if (doc.store.clients.size > 0) log.send(makeSnapshot())
  return log
}

/** Syncs names and cursors through a second binary stream. Its snapshot is the present state. */
export function syncPresence(
  awareness: Awareness,
  stream: Stream<Uint8Array>,
  options: SharedLogOptions = {},
) {
  const { clientID } = awareness
  const load = (update: Uint8Array) => applyAwarenessUpdate(awareness, update, log)
  const log: SharedLog<Uint8Array> = openSharedLog(stream, {
    snapshotEvery: PRESENCE_SNAPSHOT_BYTES,
    // Each client repeats its state every 15 seconds.
    skipGaps: true,
    ...options,
    load,
    apply: (updates) => updates.forEach(load),
    makeSnapshot: () => encodeAwarenessUpdate(awareness, [...awareness.getStates().keys()]),
  })
  let timer: ReturnType<typeof setTimeout> | undefined
  const announce = () => {
    timer = undefined
    log.send(encodeAwarenessUpdate(awareness, [clientID]))
  }
  const onUpdate = (changed: Record<string, number[]>) => {
    const isOwn = Object.values(changed).flat().includes(clientID)
    if (isOwn) timer ??= setTimeout(announce, PRESENCE_THROTTLE_MS)
  }
  const leave = () => log.sendLast(encodeAwarenessUpdate(awareness, [clientID], new Map()))
  awareness.on("update", onUpdate)
  globalThis.addEventListener?.("pagehide", leave, { signal: log.signal })
  log.signal.addEventListener("abort", () => {
    awareness.off("update", onUpdate)
    clearTimeout(timer)
    leave()
  })
  announce()
  return log
}
