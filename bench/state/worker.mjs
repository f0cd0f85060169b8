// What the two sides in Node.js share. sdk/python/bench/state.py does the same works.

import { createInterface } from "node:readline"

const CONCURRENCY = 16

/**
 * @typedef {{ type: "deposited", data: { cents: number } }} Deposit
 * @typedef {{ bucket: string, streams: number, events: number, way: string, account: number, updates: number, entries: number, immutable: boolean, concurrency: number, times?: boolean, writers?: number }} Job
 */

/** @returns {Deposit[]} */
export const decide = () => [{ type: "deposited", data: { cents: 1 } }]

/** @type {(cents: number, event: Deposit) => number} */
export const fold = (cents, event) => cents + event.data.cents

/** @param {() => Promise<unknown>} work */
export async function timed(work) {
  const start = performance.now()
  await work()
  return (performance.now() - start) / 1000
}

/** @type {(count: number, work: (id: string) => Promise<unknown>, writers?: number) => Promise<number>} */
export function forEachAccount(count, work, writers = CONCURRENCY) {
  let next = 0
  const loop = async () => {
    while (next < count) await work(`account-${next++}`)
  }
  return timed(() => Promise.all(Array.from({ length: writers }, loop)))
}

/** @param {Record<string, (job: Job) => Promise<number>>} works each returns its seconds */
export async function serve(works) {
  for await (const line of createInterface({ input: process.stdin })) {
    const job = JSON.parse(line)
    process.stdout.write(`${await works[job.work](job)}\n`)
  }
}
