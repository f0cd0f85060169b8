/** The codes for a stream that no longer exists. */
export const STREAM_ENDED = ["STREAM_NOT_FOUND", "STREAM_DELETED", "STREAM_REPLACED"]

/**
 * A failed request. `status` is the HTTP status, or 0 if there was no response.
 *
 * @example
 * ```ts
 * import { HeadwaterError } from "headwater-client"
 *
 * await stream.close().catch((error) => {
 *   if (!(error instanceof HeadwaterError && error.code === "STREAM_NOT_FOUND")) throw error
 * })
 * ```
 */
export class HeadwaterError extends Error {
  /** The name of the class. */
  override name = "HeadwaterError"
  /** The error code of the server or of the client, such as `STREAM_CLOSED` or `UNREACHABLE`. */
  readonly code: string
  /** The HTTP status, or 0 if there was no response. */
  status: number
  /** The explanation for people, without the code. */
  text?: string
  /** The headers of the response, with names in lower case. */
  headers: Record<string, string>
  /** With `STREAM_REPLACED`: it is still the same stream, but a redaction has changed messages. */
  declare redacted?: boolean

  /** `detail` is an explanation for people, and `headers` come from the response. */
  constructor(status: number, code: string, detail: string, headers = new Headers()) {
    super(`${code}: ${detail}`)
    this.status = status
    this.text = detail
    this.headers = Object.fromEntries(headers)
    this.code = code
  }
}

/** The condition of an append or a delete did not hold, because another writer came first. */
export class Conflict extends HeadwaterError {
  /** The name of the class. */
  override name = "Conflict"
}

/** A success or a redirect that cannot be the server's answer to the request. */
export class ForeignResponse extends HeadwaterError {
  constructor(detail: string, status = 200) {
    const advice = "check the URL and the server's version"
    const text = `something else has answered, and the response ${detail}: ${advice}`
    super(status, "FOREIGN_RESPONSE", text)
  }
}

export class Timeout extends Error {
  constructor() {
    super("timed out")
  }
}

export function isTimeout(error: unknown): boolean {
  return error instanceof HeadwaterError && error.cause instanceof Timeout
}

export function refusal(status: number, code: string, detail: string, headers?: Headers) {
  const Kind = status === 412 || code === "OFFSET_MISMATCH" ? Conflict : HeadwaterError
  return new Kind(status, code, detail, headers)
}

export function unreachable(cause: unknown): HeadwaterError {
  return Object.assign(new HeadwaterError(0, "UNREACHABLE", String(cause)), { cause })
}

/**
 * Adds a note to the message of an error, and returns whether that can be changed. An application
 * can throw the same error object again, so the note replaces one that matches `earlier`.
 */
export function addNote(error: unknown, note: string, earlier = /$/): boolean {
  const { message: original, stack } = Object(error)
  if (typeof original !== "string") return false
  const message = `${original.replace(earlier, "")} (${note})`
  if (!Reflect.set(Object(error), "message", message)) return false
  if (typeof stack !== "string") return true
  // Logs show the stack, which has a copy of the message.
  const restated = stack.replace(original ? `: ${original}` : /$/m, () => `: ${message}`)
  Reflect.set(Object(error), "stack", restated)
  return true
}

export function hasCode(error: unknown, ...codes: string[]): boolean {
  return error instanceof HeadwaterError && codes.includes(error.code)
}

export function isRedacted(error: unknown): error is HeadwaterError {
  return error instanceof HeadwaterError && error.redacted === true
}

export function hasStatus(error: unknown, ...statuses: number[]): boolean {
  return error instanceof HeadwaterError && statuses.includes(error.status)
}

/** For `catch`: throws all errors again but those with these codes. */
export function ignore(...codes: string[]): (error: unknown) => undefined {
  return (error) => {
    if (!hasCode(error, ...codes)) throw error
  }
}
