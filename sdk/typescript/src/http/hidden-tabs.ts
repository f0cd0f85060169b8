/**
 * Which live requests may keep their connection. A browser has six HTTP/1.1 connections to a server
 * for all its tabs, so the hidden tabs of an origin share two of them, by Web Locks.
 * The protocol cannot decide: WebKitGTK opens a connection for each live POST even on HTTP/2.
 */

import { childController, onAbort } from "../signals.js"

const HIDDEN_CONNECTIONS = 2
/** A release takes a while, so the page keeps a lock for the request that continues the last one. */
const SPARE_MS = 1000

interface Lock {
  server: string
  release: () => void
}

const holders = new Set<Holder>()
/** The locks that no request uses, each with the timer that releases it. */
const spares = new Map<Lock, ReturnType<typeof setTimeout>>()
/** Whether the page is frozen or in the back/forward cache, where it must hold nothing. */
let isSuspended = false

const isHidden = (): boolean => Boolean(globalThis.document?.hidden)

/** Without a secure context, there are no locks. */
function usesLocks(): boolean {
  return isHidden() && !isSuspended && typeof globalThis.navigator?.locks?.request === "function"
}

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
}

/** One live request. */
class Holder {
  readonly #server: string
  readonly #controller: AbortController
  #lock?: Lock
  #claiming?: ReturnType<typeof setTimeout>

  constructor(server: string, controller: AbortController) {
    this.#server = server
    this.#controller = controller
    holders.add(this)
    onAbort(controller.signal, () => {
      holders.delete(this)
      clearTimeout(this.#claiming)
      this.#unlock()
    })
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
    const lock = await take(this.#server)
    if (lock && this.#needsLock && usesLocks()) this.#lock = lock
    else if (lock) giveBack(lock)
    if (this.#needsLock) this.#controller.abort()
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
  const name = `headwater-client connection ${number} to ${server}`
  return new Promise((resolve) => {
    const keep = (granted: unknown) =>
      granted ? new Promise<void>((release) => resolve({ server, release })) : resolve(undefined)
    // A sandboxed frame, or a browser that blocks storage, refuses all locks.
    navigator.locks.request(name, { ifAvailable: true }, keep).catch(() => resolve(undefined))
  })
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
