// With `--import`, this makes all modules take React from this folder.

import { register } from "node:module"
import { isMainThread } from "node:worker_threads"

if (isMainThread) register(import.meta.url)

export function resolve(specifier, context, next) {
  const isReact = /^react(-dom)?(\/|$)/.test(specifier)
  return next(specifier, isReact ? { ...context, parentURL: import.meta.url } : context)
}
