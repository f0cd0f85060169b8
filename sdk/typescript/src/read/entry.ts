/** The entries of a response of `POST /-/read`. */

import { type Codec, fromBase64 } from "../codec.js"
import { isObject } from "../kinds.js"
import type { Batch } from "./batch.js"
import { numbered } from "./records.js"

/** One stream in a response of `/-/read`. */
export interface Entry {
  stream: string
  status: number
  messages: unknown[]
  times?: (number | null)[]
  next_offset: string
  incarnation?: string
  record_next?: number
  up_to_date?: boolean
  closed?: boolean
  beyond_tail?: boolean
  encoding?: "base64"
  retention_rule?: string
  code?: string
  detail?: string
}

/** Each reader of an entry may change its messages. React Native has no `structuredClone`. */
export function copyJson<V>(value: V): V {
  if (Array.isArray(value)) return value.map(copyJson) as V
  if (!isObject(value)) return value
  return Object.fromEntries(
    Object.entries(value).map(([name, item]) => [name, copyJson(item)]),
  ) as V
}

export function toBatch<T>({ codec }: { codec: Codec<T> }, entry: Entry): Batch<T> {
  const decode = (text: unknown) => codec.decode(fromBase64(String(text)))
  return {
    messages: entry.encoding ? entry.messages.map(decode) : (entry.messages as T[]),
    ...(entry.times && { times: entry.times }),
    ...numbered(entry.record_next, entry.messages.length),
    offset: entry.next_offset,
    incarnation: entry.incarnation,
    upToDate: Boolean(entry.up_to_date),
    closed: Boolean(entry.closed),
  }
}
