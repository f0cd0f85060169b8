/** Finds where a message contains the filter, so that its row can show that place. */

import { contains, withoutColours } from "./charset"

/** The most lines of one message that a filter shows. */
const LINES_MAX = 100

/** A longer line is cut to so many characters before and after its match. */
const WHOLE_CHARS_MAX = 200
const BEFORE_CHARS = 60
const AFTER_CHARS = 120

/** The half of a character that a cut has left. */
const HALF = /^\p{Cs}|\p{Cs}$/gu

/** A line, or a part of it, around the first place where it contains the filter. */
export interface Match {
  before: string
  found: string
  after: string
}

export interface Matches {
  shown: Match[]
  /** The number of further lines that contain the filter. */
  omitted: number
}

/** Returns a function that finds the matches in a text that contains `filter`. */
export function matcher(filter: string): (text: string) => Matches {
  const pattern = new RegExp([...filter.normalize()].map(spellings).join(""), "iu")
  return (text) => {
    const lines = text.split("\n").filter((line) => contains(line, filter))
    const shown = lines.slice(0, LINES_MAX).map((line) => excerpt(withoutColours(line), pattern))
    // A slice of a string keeps all of it in memory, and a clone does not.
    return structuredClone({ shown, omitted: lines.length - shown.length })
  }
}

function excerpt(line: string, pattern: RegExp): Match {
  const { 0: found = "", index = 0 } = pattern.exec(line) ?? {}
  const before = line.slice(0, index)
  const after = line.slice(index + found.length).replace(/\r$/, "")
  if (line.length <= WHOLE_CHARS_MAX) return { before, found, after }
  return {
    before:
      before.length > BEFORE_CHARS ? `…${before.slice(-BEFORE_CHARS).replace(HALF, "")}` : before,
    found,
    after: after.length > AFTER_CHARS ? `${after.slice(0, AFTER_CHARS).replace(HALF, "")}…` : after,
  }
}

/** A pattern for a character as it can be stored: composed, decomposed, or as escapes of JSON. */
function spellings(character: string): string {
  const cases = [character, character.toLowerCase(), character.toUpperCase()]
  const forms = [character, character.normalize("NFD")]
  const escapes = [...cases, ...forms].map((form) => form.replace(/./gs, unicodeEscape))
  const shortEscape = character === "/" ? "\\/" : JSON.stringify(character).slice(1, -1)
  const all = new Set([shortEscape, ...forms, ...escapes])
  return `(?:${[...all].map((form) => form.replace(/[\\^$.*+?()[\]{}|/]/g, "\\$&")).join("|")})`
}

const unicodeEscape = (unit: string) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`
