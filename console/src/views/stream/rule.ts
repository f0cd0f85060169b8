/** What a retention rule would do to a stream, in words (`docs/spec/protocol.md`, §26). */

import { hasCode } from "../../api/session"
import type { StreamInfo } from "../../api/types"
import { count, DAY, dateTime, HOUR, MINUTE } from "../../format"
import { Extent } from "./extent"
import { unprocessedBefore } from "./pending"
import type { Source } from "./source"

/** The factor of each unit, and its name. */
type Units = Record<string, [number, string]>

const DURATIONS: Units = {
  d: [DAY * 1000, "day"],
  h: [HOUR * 1000, "hour"],
  m: [MINUTE * 1000, "minute"],
  s: [1000, "second"],
  ms: [1, "millisecond"],
}

const SIZES: Units = {
  "": [1, "byte"],
  KiB: [2 ** 10, "kibibyte"],
  MiB: [2 ** 20, "mebibyte"],
  GiB: [2 ** 30, "gibibyte"],
  TiB: [2 ** 40, "tebibyte"],
}

const DIRECTIVES = {
  "max-age": DURATIONS,
  "max-bytes": SIZES,
  "max-messages": { "": [1, "message"] } as Units,
  "delete-after": DURATIONS,
  "max-unacked-age": DURATIONS,
}

type Directive = keyof typeof DIRECTIVES

/** Each limit in milliseconds, bytes or messages, and with its unit spelled out. */
export type Rule = Partial<Record<Directive, { value: number; words: string }>>

/** `undefined` for no rule. */
export function parseRule(text: string): Rule | undefined {
  if (/^\s*(none)?\s*$/i.test(text)) return undefined
  const rule: Rule = {}
  for (const directive of text.split(",")) {
    const [, given = "", amount, unit = ""] =
      /^\s*([\w-]+)\s*=\s*(\d+)(\w*)\s*$/.exec(directive) ?? []
    const name = given.toLowerCase() as Directive
    if (!Object.hasOwn(DIRECTIVES, name)) {
      const names = Object.keys(DIRECTIVES).join(", ")
      throw new Error(`A rule sets ${names} to whole numbers, like max-age=7d.`)
    }
    const units = DIRECTIVES[name]
    const known = Object.hasOwn(units, unit) && units[unit]
    if (!known || Number(amount) === 0) {
      const all = Object.entries(units).map(([it, [, noun]]) => `${it || "no unit"} for ${noun}s`)
      throw new Error(`${name} needs a number above 0, with ${all.join(", ")}.`)
    }
    rule[name] = { value: Number(amount) * known[0], words: count(Number(amount), known[1]) }
  }
  return rule
}

/** Sentences about what is lost at once, and what later. */
export async function effectsOf(rule: Rule, source: Source): Promise<string[]> {
  const info = await source.info()
  const extent = new Extent(info)
  const { "max-age": age, "delete-after": lifetime } = rule
  const all = extent.amount(extent.next - extent.first)
  const endMs = info.last_write_at_ms + (lifetime?.value ?? Infinity)
  if (lifetime && endMs <= Date.now()) {
    const cause = `Its last write was more than ${lifetime.words} ago.`
    return [
      `This rule deletes the whole stream now, with its ${all}. ${cause}`,
      ...(await effectsOnSubscriptions(rule, source)),
    ]
  }
  const { position, isExact } = await boundaryOf(rule, source, info)
  const lost = extent.amount(position - extent.first)
  const sizes = [rule["max-messages"], rule["max-bytes"]].flatMap((it) => it?.words ?? [])
  return [
    position > extent.first
      ? `This rule discards ${isExact ? "" : "up to "}${lost} now. The stream has ${all}.`
      : `This rule discards none of the stream’s ${all} now.`,
    sizes.length > 0 && `It keeps only the newest ${sizes.join(", and at most ")}.`,
    age && `It discards each message after ${age.words}.`,
    extent.snapshot !== undefined && "It discards only messages that a snapshot covers.",
    lifetime &&
      `It deletes the whole stream ${lifetime.words} after its last write: on ${dateTime(endMs)}, unless more is written.`,
    ...(await effectsOnSubscriptions(rule, source, position)),
  ].filter((sentence) => typeof sentence === "string")
}

/** `boundary` is the position before which the rule discards messages as soon as it may. */
async function effectsOnSubscriptions(rule: Rule, source: Source, boundary?: number) {
  const lost = await unprocessedBefore(source, boundary)
  // Other pending messages can be discarded later.
  const unprocessed = lost.length > 0 ? lost : await unprocessedBefore(source)
  if (unprocessed.length === 0) return []
  const wait = rule["max-unacked-age"]
  if (wait) return [...unprocessed, `The rule waits for subscriptions for up to ${wait.words}.`]
  if (rule["max-bytes"] || rule["max-messages"]) {
    unprocessed.push("A limit on the size waits for subscriptions for up to an hour.")
  }
  if (rule["max-age"] || rule["delete-after"]) {
    unprocessed.push("A limit on the age does not wait for subscriptions.")
  }
  return unprocessed
}

/** The position before which a limit discards messages. Unless it is exact, it is the highest. */
interface Cut {
  position: number
  isExact: boolean
}

async function boundaryOf(rule: Rule, source: Source, info: StreamInfo): Promise<Cut> {
  const { first, next, snapshot = next } = new Extent(info)
  const { "max-age": age, "max-bytes": size, "max-messages": messages } = rule
  let highest: Cut = { position: first, isExact: true }
  if (first === next) return highest
  const cuts = await Promise.all([
    age && cutByAge(age.value, source, info),
    size && cutBySize(size.value, source, info),
    // Without numbers, all that is known of a message is that it has a byte.
    messages && { position: next - messages.value, isExact: source.isJson },
  ])
  for (const cut of cuts) if (cut && cut.position > highest.position) highest = cut
  const isExact = highest.isExact && !rule["max-unacked-age"]
  return { position: Math.min(highest.position, snapshot), isExact }
}

async function cutByAge(ageMs: number, source: Source, info: StreamInfo): Promise<Cut> {
  const { first, next } = new Extent(info)
  const sinceMs = Math.max(0, Date.now() - ageMs)
  if (info.last_write_at_ms < sinceMs) return { position: next, isExact: true }
  // For a stream's first rule with an age, all messages are as old as its last write.
  if (!info.retention_rule?.includes("-age=")) return { position: first, isExact: true }
  if (!source.isJson) return { position: next, isExact: false }
  const position = await source.recordSince(sinceMs).catch((error) => {
    if (hasCode(error, "OFFSET_TRIMMED")) return first
    // The messages have no times.
    if (hasCode(error, "INVALID_QUERY")) return next
    throw error
  })
  return { position, isExact: false }
}

async function cutBySize(size: number, source: Source, info: StreamInfo): Promise<Cut> {
  const { first, last } = new Extent(info)
  const wanted = info.tail_offset - size
  if (wanted <= info.retained_offset) return { position: first, isExact: true }
  const { offset, record } = await source.boundary(wanted)
  const start = record ?? offset
  const position = offset === wanted ? start : (await source.page(start, { count: 1 })).end
  // The newest message always stays.
  return { position: Math.min(position, await source.align(last)), isExact: true }
}
