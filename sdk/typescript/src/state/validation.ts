/** The checks of a definition. `stream.state` makes them before the code for states is loaded. */

export function nameOf(definition: { name?: unknown }): string {
  const { name } = definition
  // A class with static members also has a built-in name, which a minifier changes.
  const isBuiltIn = typeof definition === "function" && !Object.keys(definition).includes("name")
  if (typeof name === "string" && name && !isBuiltIn) return name
  throw new TypeError('a state needs a name: add one to its definition, such as name: "balance"')
}

export function requireValidDefinition(definition: {
  name?: unknown
  version: number
  fold: unknown
}): void {
  if (!Number.isSafeInteger(definition.version) || definition.version < 1) {
    throw new TypeError("the version of a state is a whole number from 1")
  }
  if (typeof definition.fold !== "function") throw new TypeError("a state needs a function fold")
  nameOf(definition)
}
