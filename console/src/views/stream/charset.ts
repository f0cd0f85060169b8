/** Converts between text and bytes in the character set of a content type. */

/** Browsers take these labels for windows-1252, which has more characters. */
const ASCII = /^((us-)?ascii|ansi_x3\.4-1968)$/
const LATIN_1 = /^(iso[-_]?8859-?1(:1987)?|latin[-_]?1|l1)$/

/** The most bytes of a character in UTF-8 that can precede a cut. */
export const PARTIAL_BYTES_MAX = 3

const ESCAPE = /\\(?:u[\da-f]{4}|["\\/bfnrt])/gi

// biome-ignore lint/suspicious/noControlCharactersInRegex: such a sequence begins with one
const COLOUR = /\x1b\[[\d;:]*m/g

/** Programs also declare Python's names, such as `latin-1` and `utf_16_le`. */
function decoderOf(name: string): TextDecoder | undefined {
  const hyphens = name.replaceAll("_", "-")
  for (const label of [name, hyphens, hyphens.replace(/-(?=\w+$)/, "")]) {
    try {
      return new TextDecoder(label, { ignoreBOM: name !== "utf-16" })
    } catch {
      // The browser does not know this label.
    }
  }
  return undefined
}

export class Charset {
  readonly name: string
  /** Text in an unknown character set is shown as UTF-8. */
  readonly isKnown: boolean
  readonly #decoder: TextDecoder
  /** The highest code point that may be written. */
  readonly #highest: number

  constructor(contentType = "") {
    const isJson = /^application\/json\s*(;|$)/i.test(contentType)
    const declared = isJson ? undefined : /;\s*charset="?([^";\s]+)/i.exec(contentType)?.[1]
    this.name = declared?.toLowerCase() ?? "utf-8"
    this.#highest = ASCII.test(this.name) ? 0x7f : LATIN_1.test(this.name) ? 0xff : Infinity
    const decoder = decoderOf(this.name)
    this.isKnown = decoder !== undefined
    this.#decoder = decoder ?? new TextDecoder("utf-8", { ignoreBOM: true })
  }

  get isUtf8(): boolean {
    return this.#decoder.encoding === "utf-8"
  }

  decode(bytes: Uint8Array): string {
    // With the label `utf-16`, the byte order mark gives the order.
    if (this.name === "utf-16" && bytes[0] === 0xfe && bytes[1] === 0xff) {
      return new TextDecoder("utf-16be").decode(bytes)
    }
    return this.#decoder.decode(bytes)
  }

  /**
   * Decodes a part of a longer text, which follows the bytes `before`. In UTF-8, a character that
   * parts share belongs to the one in which it ends.
   */
  decodePart(bytes: Uint8Array, before?: Uint8Array, isLast = false): string {
    if (!this.isUtf8) return this.decode(bytes)
    const decoder = new TextDecoder("utf-8", { ignoreBOM: true })
    decoder.decode(before, { stream: true })
    return decoder.decode(bytes, { stream: !isLast })
  }

  /** Throws if the character set lacks a character of `text`. */
  encode(text: string): Uint8Array<ArrayBuffer> {
    // The label `utf-16` leaves the byte order open.
    if (!this.isKnown || this.name === "utf-16") {
      throw new Error(`The console cannot write ${this.name}. Nothing is stored.`)
    }
    const codes = this.isUtf8 ? undefined : this.#codes()
    const encoder = new TextEncoder()
    const bytesOf = (character: string) => {
      const bytes = codes ? codes.get(character) : [...encoder.encode(character)]
      if (bytes && (character.codePointAt(0) ?? 0) <= this.#highest) return bytes
      throw new Error(`The console cannot write “${character}” in ${this.name}. Nothing is stored.`)
    }
    return new Uint8Array([...text].flatMap(bytesOf))
  }

  /** The characters of one or two bytes. Browsers decode all character sets, but encode only one. */
  #codes(): Map<string, number[]> {
    const codes = new Map<string, number[]>()
    const add = (...bytes: number[]) => {
      const text = this.#decoder.decode(new Uint8Array(bytes))
      const isCharacter = text.length === 1 && text !== "\ufffd"
      if (isCharacter && !codes.has(text)) codes.set(text, bytes)
      return isCharacter
    }
    const all = Array.from({ length: 256 }, (_, byte) => byte)
    for (const first of all.filter((byte) => !add(byte)))
      for (const second of all) add(first, second)
    return codes
  }
}

export const UTF_8 = new Charset()

export const beginsInsideCharacter = ([first = 0]: Uint8Array): boolean => first >> 6 === 0b10

const comparable = (text: string) => text.normalize().toLowerCase()

const withoutEscapes = (text: string) =>
  text.replace(ESCAPE, (it) => (/^\\[BFNRTU]/.test(it) ? it : JSON.parse(`"${it}"`)))

/** Removes the sequences by which a log sets the colours of a terminal. */
export const withoutColours = (text: string): string => text.replace(COLOUR, "")

/** Whether `text` has `part` in any case, even with colours or the escapes of JSON within it. */
export function contains(text: string, part: string): boolean {
  const has = (text: string) => comparable(withoutColours(text)).includes(comparable(part))
  return has(text) || (text.includes("\\") && has(withoutEscapes(text)))
}
