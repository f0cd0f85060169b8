/** Shows bytes as JSON, text or hex. */

import type { ComponentChildren } from "preact"
import { visible } from "../../ui/text"

export type Format = "json" | "text" | "hex"

/** A string, with its colon if it names a member; a bracket or comma; or any other token. */
const JSON_TOKEN = /"(?:[^"\\]|\\.)*"?\s*:?|[[{]\s*[\]}]|[[\]{},]|[^"[\]{},\s]+/g

/** Deeper levels are not indented further. */
const DEPTH_MAX = 20

/** Longer texts are shown without an element for each member or control character. */
const MARKED_CHARS_MAX = 20_000

const LINE_CHARS = 300

const decoder = new TextDecoder("utf-8", { ignoreBOM: true })

export function formatOf(contentType: string): Format {
  if (/^application\/([\w.-]+\+)?json\s*(;|$)/i.test(contentType)) return "json"
  return /^text\/|ndjson|xml/i.test(contentType) ? "text" : "hex"
}

/** The beginning of a message, on one line. */
export function line(bytes: Uint8Array, format: Format): ComponentChildren {
  if (format === "hex") return hexLine(bytes.subarray(0, 16))
  const text = decoder.decode(bytes.subarray(0, LINE_CHARS))
  return format === "json" ? withMembers(text) : visible(text, "\t\r\n")
}

/** All of `bytes`, on as many lines as needed. */
export function block(bytes: Uint8Array, format: Format): ComponentChildren {
  if (format === "hex") return hexDump(bytes)
  const text = format === "json" ? indent(decoder.decode(bytes)) : decoder.decode(bytes)
  if (text.length > MARKED_CHARS_MAX) return text
  return format === "json" ? withMembers(text) : visible(text, "\t\r\n")
}

/** Works on tokens, so numbers stay exact, and the text may be cut off. */
export function indent(json: string): string {
  let [out, depth] = ["", 0]
  const newLine = () => `\n${"  ".repeat(Math.min(Math.max(depth, 0), DEPTH_MAX))}`
  for (const [token] of json.matchAll(JSON_TOKEN)) {
    const [opens, closes] = [token === "{" || token === "[", token === "}" || token === "]"]
    depth += Number(opens) - Number(closes)
    if (closes) out += newLine()
    out += token
    if (opens || token === ",") out += newLine()
    else if (token.endsWith(":")) out += " "
  }
  return out
}

function withMembers(json: string): ComponentChildren {
  const parts: ComponentChildren[] = []
  let done = 0
  for (const { 0: token, index } of json.matchAll(JSON_TOKEN)) {
    if (!token.endsWith(":")) continue
    parts.push(visible(json.slice(done, index), "\n"), <span class="member">{visible(token)}</span>)
    done = index + token.length
  }
  return [...parts, visible(json.slice(done), "\n")]
}

function hexLine(bytes: Uint8Array): string {
  const digits = Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0"))
  const letters = Array.from(bytes, (it) => (it > 31 && it < 127 ? String.fromCharCode(it) : "·"))
  return digits.join(" ").padEnd(49) + letters.join("")
}

function hexDump(bytes: Uint8Array): string {
  const row = (at: number) =>
    `${String(at).padStart(8, "0")}  ${hexLine(bytes.subarray(at, at + 16))}`
  return Array.from({ length: Math.ceil(bytes.length / 16) }, (_, no) => row(no * 16)).join("\n")
}
