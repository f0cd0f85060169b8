/**
 * Copies objects, arrays, maps and sets. `structuredClone` would drop the methods of a class and
 * refuse functions, and React Native lacks it.
 */
export function copy<S>(value: S, copies = new Map<unknown, unknown>()): S {
  if (typeof value !== "object" || value === null) return value
  if (copies.has(value)) return copies.get(value) as S
  const inner = (item: unknown) => copy(item, copies)
  const start = <C>(empty: C): C => copies.set(value, empty).get(value) as C
  const prototype = Object.getPrototypeOf(value)
  if (prototype === Map.prototype) {
    const map = start(new Map())
    for (const [key, item] of value as unknown as Map<unknown, unknown>) map.set(key, inner(item))
    return map as S
  }
  if (prototype === Set.prototype) return start(new Set(value as unknown as Set<unknown>)) as S
  if (![Array.prototype, Object.prototype, null].includes(prototype)) return value
  const object = start(Array.isArray(value) ? [...value] : Object.create(prototype))
  for (const [name, item] of Object.entries(value)) {
    const property = { value: inner(item), writable: true, enumerable: true, configurable: true }
    Object.defineProperty(object, name, property)
  }
  return object
}
