// With `--import`, this makes modules take the libraries in $PEER_LIBRARIES from $PEER_FOLDER.

import { register } from "node:module"
import { pathToFileURL } from "node:url"
import { isMainThread } from "node:worker_threads"

if (isMainThread) register(import.meta.url)

const LIBRARIES = process.env.PEER_LIBRARIES?.split(" ") ?? []
const FOLDER = pathToFileURL(`${process.env.PEER_FOLDER}/`).href

export function resolve(specifier, context, next) {
  const [library] = specifier.split("/")
  // Each version of the AI SDK's hooks depends on one exact version of `ai`.
  const isOfHooks = library === "ai" && context.parentURL?.includes("/node_modules/")
  const isReplaced = LIBRARIES.includes(library) && !isOfHooks
  return next(specifier, isReplaced ? { ...context, parentURL: FOLDER } : context)
}
