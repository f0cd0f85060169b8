// A module hook. The package, imported with `?ai-6` or `?ai-7`, gets that major of the AI SDK.

export function resolve(specifier, context, next) {
  const [, sdk] = /\?(ai-\d)$/.exec(context.parentURL) ?? []
  if (sdk && specifier === "ai") return next(sdk, { ...context, parentURL: import.meta.url })
  return next(sdk && specifier.startsWith(".") ? `${specifier}?${sdk}` : specifier, context)
}
