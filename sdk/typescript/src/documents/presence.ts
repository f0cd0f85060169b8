/**
 * Presence for Yjs. The stream's history cannot show who is there, so a client ignores it. It
 * appends a greeting instead, and the clients that are there answer with their state.
 */

import {
  type Awareness,
  applyAwarenessUpdate,
  encodeAwarenessUpdate,
  modifyAwarenessUpdate,
  removeAwarenessStates,
} from "y-protocols/awareness"
import type { Stream } from "../stream.js"
import type { Binding } from "./binding.js"
import { SharedLog, type SharedLogOptions } from "./shared-log.js"

const THROTTLE_MS = 100
const SNAPSHOT_BYTES = 32 << 10
/** A client that has not answered a greeting after this time is removed. */
const ANSWER_MS = 5000
/**
 * Others remove a state after 30 s. `Awareness` renews it after 15 to 18 s, but Chromium runs a
 * hidden tab's repeating timers only once a minute. So a received update renews one of this age.
 */
const RENEW_ON_UPDATE_MS = 10_000
/** If nobody else sends. A timer that a response has started is not slowed down that much. */
const RENEW_ALONE_MS = 20_000
/** A greeting is an update and this byte. Updates end with JSON, which cannot end with it. */
const GREETING = "?".charCodeAt(0)

/** Syncs names and cursors through a second binary stream, until `close` or `destroy`. */
export function syncPresence(
  awareness: Awareness,
  stream: Stream<Uint8Array>,
  options: SharedLogOptions = {},
) {
  const all = { snapshotEvery: SNAPSHOT_BYTES, skipGaps: true, ...options }
  return new SharedLog<Uint8Array>(stream, all, (log) => bind(awareness, log))
}

function bind(awareness: Awareness, log: SharedLog<Uint8Array>): Binding<Uint8Array> {
  const { clientID } = awareness
  /** The newest own greeting. */
  let greeting: string | undefined
  /** Whether the greeting was read. What precedes it in the stream can be old. */
  let isPastGreeting = false
  let isPageHidden = false
  let hasChanged = false
  let throttle: ReturnType<typeof setTimeout> | undefined
  let pausedAt = 0
  let answerTimer: ReturnType<typeof setTimeout> | undefined
  let renewTimer: ReturnType<typeof setTimeout> | undefined

  const others = () => [...awareness.getStates().keys()].filter((id) => id !== clientID)
  const clockOf = (id: number) => awareness.meta.get(id)?.clock
  const remove = (ids: number[]) => log.guard(() => removeAwarenessStates(awareness, ids, log))
  const canSend = () => log.readerStatus === "live" && !log.isReadOnly && !isPageHidden
  /** A client that has removed this one accepts its state only with a higher clock. */
  const renew = () => log.guard(() => awareness.setLocalState(awareness.getLocalState()))
  /** In a hidden tab, the timer of a pause can be a minute late. */
  const isPaused = () => throttle !== undefined && performance.now() - pausedAt < THROTTLE_MS
  const ownAgeMs = () => Date.now() - (awareness.meta.get(clientID)?.lastUpdated ?? 0)

  function renewIfOld() {
    if (canSend() && awareness.getLocalState() !== null && ownAgeMs() >= RENEW_ON_UPDATE_MS) renew()
  }

  /** Called for each batch of updates. The client's own renewal comes back as one. */
  function stayPresent() {
    if (log.signal.aborted) return
    renewIfOld()
    clearTimeout(renewTimer)
    renewTimer = setTimeout(renewIfOld, Math.max(RENEW_ALONE_MS - ownAgeMs(), 0))
  }

  /** Sends at once if it can, because a hidden tab's timers are slow. Queues one state at most. */
  function announce() {
    if (isPaused() || !hasChanged || !canSend()) return
    if (log.unsent === 0) {
      hasChanged = false
      log.offer(encodeAwarenessUpdate(awareness, [clientID]))
    }
    pause()
  }

  function pause() {
    if (log.signal.aborted || isPaused()) return
    clearTimeout(throttle)
    pausedAt = performance.now()
    throttle = setTimeout(() => {
      throttle = undefined
      announce()
    }, THROTTLE_MS)
  }

  function greet() {
    if (!canSend()) return
    pause()
    renew()
    const update = Uint8Array.from([...encodeAwarenessUpdate(awareness, [clientID]), GREETING])
    greeting = update.join()
    isPastGreeting = false
    hasChanged = false
    const clocks = new Map(others().map((id) => [id, clockOf(id)]))
    clearTimeout(answerTimer)
    answerTimer = setTimeout(() => {
      if (canSend()) remove(others().filter((id) => clockOf(id) === clocks.get(id)))
    }, ANSWER_MS)
    log.offer(update)
  }

  function leave() {
    if (!greeting || log.isReadOnly) return
    log.sendLast(encodeAwarenessUpdate(awareness, [clientID], new Map()))
  }

  function receive(update: Uint8Array) {
    const isGreeting = update.at(-1) === GREETING
    const isLeave = !hasState(update)
    if (isGreeting && update.join() === greeting) {
      isPastGreeting = true
      return
    }
    const isCurrent = log.readerStatus === "live" && (isPastGreeting || log.isReadOnly)
    if (isCurrent && isGreeting) renew()
    if (isCurrent || isLeave) applyAwarenessUpdate(awareness, update, log)
  }

  const onUpdate = (changed: Record<string, number[]>) => {
    hasChanged ||= Object.values(changed).flat().includes(clientID)
    announce()
  }
  const onPageHide = () => {
    leave()
    isPageHidden = true
  }
  const onPageShow = () => {
    if (!isPageHidden) return
    isPageHidden = false
    greet()
  }
  const close = () => log.close()
  awareness.on("update", onUpdate)
  awareness.on("destroy", close)
  globalThis.addEventListener?.("pagehide", onPageHide, { signal: log.signal })
  globalThis.addEventListener?.("pageshow", onPageShow, { signal: log.signal })
  log.signal.addEventListener("abort", () => {
    awareness.off("update", onUpdate)
    awareness.off("destroy", close)
    clearTimeout(throttle)
    clearTimeout(answerTimer)
    clearTimeout(renewTimer)
    leave()
    remove(others())
  })

  return {
    isEphemeral: true,
    merge({ snapshot, gap, messages }) {
      // The discarded updates can include a leave, a greeting or an answer.
      if (snapshot || gap) greet()
      for (const update of messages) log.guard(() => receive(update))
      if (messages.length > 0) stayPresent()
    },
    // Only other implementations read it. It lets the history be discarded.
    makeSnapshot: () => encodeAwarenessUpdate(awareness, [...awareness.getStates().keys()]),
    onReaderStatus(status) {
      if (status === "live") greet()
    },
  }
}

/** Throws for a malformed update. */
function hasState(update: Uint8Array): boolean {
  let found = false
  modifyAwarenessUpdate(update, (state) => {
    found ||= state !== null
    return null
  })
  return found
}
