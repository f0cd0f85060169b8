// With `--import`, this makes modules take the libraries in $PEER_LIBRARIES from $PEER_FOLDER.

import { register } from "node:module"
import { pathToFileURL } from "node:url"
import { isMainThread } from "node:worker_threads"

if (isMainThread) register(import.meta.url)

const LIBRARIES = process.env.PEER_LIBRARIES?.split(" ") ?? []
const FOLDER = pathToFileURL(`${process.env.PEER_FOLDER}/`).href

export function resolve(specifier, context, next) {
  const isReplaced = LIBRARIES.includes(specifier.split("/")[0])
  return next(specifier, isReplaced ? { ...context, parentURL: FOLDER } : context)
}
