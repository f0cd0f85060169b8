/** An error about a stream names it, because the server's text does not. */

import { addNote, HeadwaterError } from "../errors.js"
import { parsePath } from "../path.js"
import { streamPathIn } from "./forms.js"
import { isTemporary } from "./retry.js"

const SHARED_APPEND = /^\/-\/append(?:\/|$)/

const named = new WeakSet<HeadwaterError>()

/**
 * Adds the stream's name to a refusal, once, and returns the error. A temporary failure gets no
 * name, because the calls for several streams can share it.
 */
export function nameStream<E>(error: E, name: string | undefined): E {
  const isRefusal = error instanceof HeadwaterError && error.status >= 400 && !isTemporary(error)
  if (name && isRefusal && !named.has(error)) {
    named.add(error)
    addNote(error, `stream ${name}`)
  }
  return error
}

/** The stream of a refused request. For an atomic request, `id` comes from the response. */
export function refusedStream(path: string, id?: string): string | undefined {
  if (SHARED_APPEND.test(path)) {
    return id && `${decodeURIComponent(path.replace(SHARED_APPEND, ""))}/${id}`
  }
  const stream = streamPathIn(path)
  return stream && parsePath(decodeURIComponent(stream)).name
}
