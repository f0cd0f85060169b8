import { type Bytes, byteLength } from "./frames.js"
import { toJson } from "./json.js"
import { missingPolyfill } from "./runtime.js"

export const JSON_TYPE = "application/json"

if (!globalThis.TextDecoder) throw missingPolyfill("TextDecoder")

const encoder = new TextEncoder()
const decoder = new TextDecoder("utf-8", { ignoreBOM: true })

export const utf8 = (text: string): Bytes => encoder.encode(text)
export const parseJson = <T>(bytes: Uint8Array): T => JSON.parse(decoder.decode(bytes))
export const formatOffset = (position: number): string => String(position).padStart(20, "0")

/** A buffer for each short message would cost more than its JSON, so they share one of this size. */
const SHARED_BUFFER_BYTES = 16 << 10
/** UTF-8 takes up to three bytes for each unit of a string. */
const MAX_BYTES_PER_UNIT = 3
let unusedBuffer = new Uint8Array()

/** Like `utf8`, but the result's `buffer` can hold other messages, and must not leave the package. */
function sharedUtf8(text: string): Bytes {
  const maxBytes = MAX_BYTES_PER_UNIT * text.length
  // Polyfills can lack `encodeInto`.
  if (maxBytes > SHARED_BUFFER_BYTES / 2 || !encoder.encodeInto) return utf8(text)
  if (maxBytes > unusedBuffer.length) unusedBuffer = new Uint8Array(SHARED_BUFFER_BYTES)
  const { written } = encoder.encodeInto(text, unusedBuffer)
  const bytes = unusedBuffer.subarray(0, written)
  unusedBuffer = unusedBuffer.subarray(written)
  return bytes
}

/** Also decodes base64url. */
export function fromBase64(text: string): Bytes {
  const binary = atob(text.replaceAll("-", "+").replaceAll("_", "/"))
  const bytes = new Uint8Array(binary.length)
  for (let index = 0; index < bytes.length; index++) bytes[index] = binary.charCodeAt(index)
  return bytes
}

export function jsonBody(value: unknown) {
  const body = new Codec(JSON_TYPE).encode(value).slice()
  return { headers: { "content-type": JSON_TYPE }, body }
}

/** JSON for a header value, which has to be ASCII. */
export function asciiJson(value: object): string {
  const escaped = (unit: string) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`
  return toJson(value).replace(/[^ -~]/g, escaped)
}

/** The server checks the messages of a JSON stream, so other text comes from another type. */
function parseMessage<T>(bytes: Bytes): T {
  try {
    return parseJson(bytes)
  } catch (cause) {
    if (Object(cause).name !== "SyntaxError") throw cause
    const advice = 'pass the type of its stream as the option contentType, such as "text/plain"'
    throw new SyntaxError(`a message is not valid JSON: ${advice}`, { cause })
  }
}

/** Converts messages by content type: values for JSON, strings for text, else bytes. */
export class Codec<T> {
  readonly isJson: boolean
  readonly isText: boolean

  constructor(readonly contentType: string) {
    this.isJson = /^application\/json\s*(;|$)/i.test(contentType)
    this.isText = /^text\//i.test(contentType)
  }

  encode(message: T): Bytes {
    if (message instanceof Uint8Array) {
      if (!this.isJson && message.length > 0) return new Uint8Array(message)
    } else {
      const text = this.isJson ? toJson(message) : message
      if (typeof text === "string" && text !== "") return (this.isJson ? sharedUtf8 : utf8)(text)
    }
    throw new TypeError(`the message is empty, or does not fit ${this.contentType}`)
  }

  decode(bytes: Bytes): T {
    if (this.isJson) return parseMessage(bytes)
    return (this.isText ? decoder.decode(bytes) : bytes) as T
  }

  /** How far these messages move the offset. JSON has a separator behind each. */
  lengthOf(encoded: Bytes[]): number {
    return byteLength(encoded) + (this.isJson ? encoded.length : 0)
  }

  /** A message that `encode` turns into the same bytes. A text can end inside a character. */
  decodeLosslessly(bytes: Bytes): T {
    const message = this.decode(bytes)
    if (!this.isText) return message
    const again = this.encode(message)
    const isSame = again.length === bytes.length && again.every((byte, at) => byte === bytes[at])
    return isSame ? message : (bytes as T)
  }
}

/** Leaves the messages of any stream as they are stored. */
export const BYTES_CODEC = new Codec<Bytes>("application/octet-stream")
