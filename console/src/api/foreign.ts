/**
 * Tells the server's response to a read from that of another application. The package's `request()`
 * checks writes, and leaves this to its caller.
 */

import { HeadwaterError, type RequestOptions } from "headwater-client"
import { type Form, formOf, isWrite, routeOf } from "../../../sdk/typescript/src/http/forms"

/** The routes that no package calls. */
const FORMS: Record<string, Form> = {
  "GET /-/store": { members: ["mode"] },
  "GET stream/download": "content",
}

const STREAM_HEADERS = ["stream-next-offset", "stream-incarnation"]

/** Throws unless the success of a read has the form of its route. */
export async function requireOwnRead(path: string, options: RequestOptions, response: Response) {
  const route = routeOf(options.method ?? "GET", path)
  if (isWrite(route) || (await fits(FORMS[route] ?? formOf(route), response))) return
  await response.body?.cancel()
  const detail = "something else has answered: check the URL"
  throw new HeadwaterError(response.status, "FOREIGN_RESPONSE", detail)
}

async function fits(form: Form, response: Response): Promise<boolean> {
  if (form === "content") return STREAM_HEADERS.some((name) => response.headers.has(name))
  if (typeof form !== "object") return true
  const text = await response.clone().text()
  try {
    const json = JSON.parse(text)
    return form.members?.some((member) => member in json) ?? text.trimStart().startsWith("{")
  } catch {
    return false
  }
}
