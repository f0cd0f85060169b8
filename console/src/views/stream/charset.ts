/** Reads text in the character set of a content type. Browsers write only UTF-8. */

/** The most bytes of a character in UTF-8 that can precede a cut. */
export const PARTIAL_BYTES_MAX = 3

const ESCAPE = /\\(?:u[\da-f]{4}|["\\/bfnrt])/gi

// biome-ignore lint/suspicious/noControlCharactersInRegex: such a sequence begins with one
const COLOUR = /\x1b\[[\d;:]*m/g

function decoderOf(name: string): TextDecoder | undefined {
  try {
    return new TextDecoder(name, { ignoreBOM: name !== "utf-16" })
  } catch {
    // The browser does not know this label.
    return undefined
  }
}

export class Charset {
  readonly name: string
  /** Text in an unknown character set is shown as UTF-8. */
  readonly isKnown: boolean
  readonly #decoder: TextDecoder

  constructor(contentType = "") {
    const isJson = /^application\/json\s*(;|$)/i.test(contentType)
    const declared = isJson ? undefined : /;\s*charset="?([^";\s]+)/i.exec(contentType)?.[1]
    this.name = declared?.toLowerCase() ?? "utf-8"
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

  /** Throws unless the character set is UTF-8. */
  encode(text: string): Uint8Array<ArrayBuffer> {
    if (this.isKnown && this.isUtf8) return new TextEncoder().encode(text)
    throw new Error(`The console cannot write ${this.name}, only UTF-8. Nothing is stored.`)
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
