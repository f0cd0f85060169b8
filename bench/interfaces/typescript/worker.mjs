// Does the jobs of one side in Node.js. ../workers.py describes the lines that it exchanges.

import { readFileSync } from "node:fs"
import { createInterface } from "node:readline"

/**
 * @typedef {{ id: number }} Message
 * @typedef {(messages: readonly Message[]) => void} Take
 *
 * @typedef {object} Stream
 * @property {() => Promise<unknown>} create
 * @property {(message: Message) => Promise<unknown>} append
 * @property {(messages: Message[], batch: number) => Promise<void>} write
 * @property {(take: Take) => Promise<void>} read
 * @property {(take: (messages: readonly Message[]) => boolean) => Promise<void>} follow Ends when
 *   `take` returns false.
 * @property {() => Promise<(event: Message) => Promise<unknown>>} [loadState]
 * @property {(take: Take, offset: string) => Promise<void>} [bootstrap]
 *
 * @typedef {object} Side
 * @property {(name: string) => Stream} open
 * @property {(names: string[], messages: Message[]) => Promise<unknown>} [scatter]
 *
 * @typedef {object} Job
 * @property {keyof typeof ACTIONS} action
 * @property {string[]} streams
 * @property {string} [input]
 * @property {number} callers
 * @property {number} batch
 * @property {number} each
 * @property {string} offset
 */

const [kind, url, bucket, entry] = process.argv.slice(2)
/** @type {Side} */
const side = await (await import(`./${kind}.mjs`)).connect(url, bucket, entry)
const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]()

/** @type {{ count: number, sum: number, last?: Message }} */
let tally = { count: 0, sum: 0 }

/** @type {Take} */
function take(messages) {
  for (const message of messages) tally.sum += message.id
  tally.count += messages.length
  tally.last = messages.at(-1) ?? tally.last
}

/** @param {() => Promise<unknown> | undefined} work */
async function timed(work) {
  console.log("ready")
  await lines.next()
  await work()
  console.log("done")
  await lines.next()
}

/** @type {Record<string, (job: Omit<Job, "action">, messages: Message[]) => Promise<void>>} */
const ACTIONS = {
  create: ({ streams }) =>
    timed(async () => {
      for (const name of streams) await side.open(name).create()
    }),

  append({ streams, callers }, messages) {
    const handles = streams.map((name) => side.open(name))
    /** @param {number} first */
    const call = async (first) => {
      for (let n = first; n < messages.length; n += callers) {
        await handles[n % handles.length].append(messages[n])
      }
    }
    return timed(() => Promise.all(Array.from({ length: callers }, (_, first) => call(first))))
  },

  scatter: ({ streams }, messages) =>
    timed(async () => {
      for (let n = 0; n < messages.length; n += streams.length) {
        await side.scatter?.(streams, messages.slice(n, n + streams.length))
      }
    }),

  write: ({ streams, batch }, messages) =>
    timed(() => side.open(streams[0]).write(messages, batch)),

  async update({ streams }, messages) {
    const update = await side.open(streams[0]).loadState?.()
    await timed(async () => {
      for (const message of messages) await update?.(message)
    })
  },

  read: ({ streams }) =>
    timed(async () => {
      for (const name of streams) await side.open(name).read(take)
    }),

  bootstrap: ({ streams, offset }) => timed(() => side.open(streams[0]).bootstrap?.(take, offset)),

  async follow({ streams, each }) {
    let onBatch = () => {}
    /** @type {(count: number) => Promise<void>} */
    const taken = (count) =>
      new Promise((resolve) => {
        onBatch = () => tally.count >= count && resolve()
        onBatch()
      })
    const followers = streams.map((name) => {
      let left = each + 2
      return side.open(name).follow((messages) => {
        take(messages)
        onBatch()
        left -= messages.length
        return left > 0
      })
    })
    await taken(streams.length)
    await timed(() => taken(streams.length * (each + 1)))
    await Promise.all(followers)
  },
}

for await (const line of lines) {
  /** @type {Job} */
  const job = JSON.parse(line)
  tally = { count: 0, sum: 0 }
  await ACTIONS[job.action](job, job.input ? JSON.parse(readFileSync(job.input, "utf8")) : [])
  console.log(JSON.stringify(tally))
}
