/**
 * Which live requests may keep their connection. A browser has six HTTP/1.1 connections to a server
 * for all its tabs, so the hidden tabs of an origin share two of them, by Web Locks.
 * A visible page that needs these two takes the locks, and the hidden tabs then poll.
 * The protocol cannot decide: WebKitGTK opens a connection for each live POST even on HTTP/2.
 */

import { childController, onAbort } from "../signals.js"
import { reserveLock } from "./reserved-locks.js"

const HIDDEN_CONNECTIONS = 2
/** With so many live requests beside those of hidden tabs, one connection is left for appends. */
const VISIBLE_CONNECTIONS = 3
/** A release takes a while, so the page keeps a lock for the request that continues the last one. */
const SPARE_MS = 1000

interface Lock {
  server: string
  release: () => void
}

/** Both locks of a server, held by a visible page so that no hidden tab can use them. */
interface Reservation {
  controller: AbortController
  /** Runs while the page has few enough live requests. */
  expiry?: ReturnType<typeof setTimeout>
}

const holders = new Set<Holder>()
/** The locks that no request uses, each with the timer that releases it. */
const spares = new Map<Lock, ReturnType<typeof setTimeout>>()
const reservations = new Map<string, Reservation>()
/** Whether the page is frozen or in the back/forward cache, where it must hold nothing. */
let isSuspended = false

const isHidden = (): boolean => Boolean(globalThis.document?.hidden)

/** Without a secure context, there are no locks. */
function canLock(): boolean {
  return !isSuspended && typeof globalThis.navigator?.locks?.request === "function"
}

const usesLocks = (): boolean => isHidden() && canLock()

const lockName = (server: string, number: number): string =>
  `headwater-client connection ${number} to ${server}`

/**
 * Returns a controller that aborts with `signal`, and as soon as the request has to free its
 * connection to the origin `server`. The caller aborts it when the request has ended.
 */
export async function holdConnection(
  server: string,
  signal?: AbortSignal,
): Promise<AbortController> {
  const controller = childController(signal)
  if (!globalThis.document) return controller
  // A repeated call adds no listener.
  for (const type of ["pagehide", "pageshow"]) globalThis.addEventListener?.(type, onPageEvent)
  for (const type of ["visibilitychange", "freeze", "resume"]) {
    document.addEventListener(type, onPageEvent)
  }
  await new Holder(server, controller).claim()
  return controller
}

function onPageEvent({ type }: Event): void {
  if (type !== "visibilitychange") isSuspended = type === "pagehide" || type === "freeze"
  for (const holder of [...holders]) holder.onPageEvent()
  if (!usesLocks()) for (const lock of [...spares.keys()]) release(lock)
  const servers = [...reservations.keys(), ...[...holders].map(({ server }) => server)]
  for (const server of new Set(servers)) updateReservation(server)
}

/** Takes the connections of hidden tabs if this page needs them, and else gives them back. */
function updateReservation(server: string): void {
  if (isHidden() || !canLock()) {
    endReservation(server)
    return
  }
  const live = [...holders].filter((holder) => holder.server === server).length
  if (live > VISIBLE_CONNECTIONS) {
    reserve(server)
    return
  }
  const reservation = reservations.get(server)
  if (reservation) reservation.expiry ??= setTimeout(endReservation, SPARE_MS, server)
}

function reserve(server: string): void {
  const earlier = reservations.get(server)
  clearTimeout(earlier?.expiry)
  const controller = earlier?.controller ?? childController()
  reservations.set(server, { controller })
  if (earlier) return
  for (let number = 0; number < HIDDEN_CONNECTIONS; number++) {
    void reserveLock(lockName(server, number), controller.signal)
  }
}

function endReservation(server: string): void {
  const reservation = reservations.get(server)
  reservations.delete(server)
  clearTimeout(reservation?.expiry)
  reservation?.controller.abort()
}

/** One live request. */
class Holder {
  readonly server: string
  readonly #controller: AbortController
  #lock?: Lock
  #claiming?: ReturnType<typeof setTimeout>

  constructor(server: string, controller: AbortController) {
    this.server = server
    this.#controller = controller
    holders.add(this)
    onAbort(controller.signal, () => {
      holders.delete(this)
      clearTimeout(this.#claiming)
      this.#unlock()
      updateReservation(server)
    })
    updateReservation(server)
  }

  get #needsLock(): boolean {
    return isHidden() && !this.#lock && !this.#controller.signal.aborted
  }

  onPageEvent(): void {
    clearTimeout(this.#claiming)
    if (!isHidden()) this.#unlock()
    else if (!usesLocks()) this.#controller.abort()
    // A page that leaves can be hidden before `pagehide`, and must not get a lock after that.
    else this.#claiming = setTimeout(() => void this.claim())
  }

  /** In a hidden tab, takes a lock or aborts the request. */
  async claim(): Promise<void> {
    if (!this.#needsLock) return
    const lock = await take(this.server)
    if (lock && this.#needsLock && usesLocks()) this.#lock = lock
    else if (lock) giveBack(lock)
    if (this.#needsLock) this.#controller.abort()
  }

  onStolen(lock: Lock): void {
    if (this.#lock !== lock) return
    this.#lock = undefined
    this.#controller.abort()
  }

  #unlock(): void {
    if (this.#lock) giveBack(this.#lock)
    this.#lock = undefined
  }
}

/** Never waits for another tab. */
async function take(server: string): Promise<Lock | undefined> {
  const spare = [...spares.keys()].find((lock) => lock.server === server)
  if (spare) {
    clearTimeout(spares.get(spare))
    spares.delete(spare)
    return spare
  }
  for (let number = 0; number < HIDDEN_CONNECTIONS && usesLocks(); number++) {
    const lock = await takeIfFree(server, number)
    if (lock) return lock
  }
  return undefined
}

function takeIfFree(server: string, number: number): Promise<Lock | undefined> {
  return new Promise((resolve) => {
    let lock: Lock | undefined
    const keep = (granted: unknown) =>
      new Promise<void>((release) => {
        if (granted) lock = { server, release }
        else release()
        resolve(lock)
      })
    navigator.locks.request(lockName(server, number), { ifAvailable: true }, keep).catch(() => {
      if (lock) onStolen(lock)
      // A sandboxed frame, or a browser that blocks storage, refuses all locks.
      else resolve(undefined)
    })
  })
}

function onStolen(lock: Lock): void {
  release(lock)
  for (const holder of [...holders]) holder.onStolen(lock)
}

function giveBack(lock: Lock): void {
  if (usesLocks()) spares.set(lock, setTimeout(release, SPARE_MS, lock))
  else release(lock)
}

function release(lock: Lock): void {
  clearTimeout(spares.get(lock))
  spares.delete(lock)
  lock.release()
}
