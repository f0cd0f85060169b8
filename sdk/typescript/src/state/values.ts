/** Copies and compares the values of an application's state. */

import { isObject, tagOf } from "../kinds.js"

type Members = Record<string, unknown>
type Copies = Map<object, unknown>

/** V8 spreads an object with so many members at half the speed of a loop. */
const MIN_DICTIONARY_MEMBERS = 128

/** Makes a deep copy, also of dates, bytes, and instances of the application's classes. */
export function clone<V>(value: V, copies?: Copies): V {
  if (!isObject(value)) return value
  return (copies?.get(value) ?? cloneObject(value, copies ?? new Map())) as V
}

function cloneObject(value: object, copies: Copies): object {
  const prototype = Object.getPrototypeOf(value)
  const remember = <C>(copy: C): C => {
    copies.set(value, copy)
    return copy
  }
  if (prototype === Object.prototype) {
    const names = Object.keys(value)
    if (names.length < MIN_DICTIONARY_MEMBERS || Object.getOwnPropertySymbols(value).length > 0) {
      return cloneMembers(remember({ ...value }), copies, names)
    }
    // Without a prototype, `__proto__` is a name like any other.
    const dictionary: Members = remember(Object.create(null))
    for (const name of names) dictionary[name] = clone((value as Members)[name], copies)
    return Object.setPrototypeOf(dictionary, prototype)
  }
  if ("clone" in value && typeof value.clone === "function") return remember(value.clone())
  if (Array.isArray(value)) {
    const items = remember(value.slice())
    for (let index = 0; index < items.length; index++) items[index] = clone(items[index], copies)
    return items
  }
  if (value instanceof ArrayBuffer) return remember(value.slice(0))
  // The `slice` of a `Buffer` would share its memory.
  if (isTypedArray(value)) return remember(Uint8Array.prototype.slice.call(value))
  const instance = emptyLike(value)
  if (!instance) return value
  requireUnbound(value)
  cloneEntries(value, remember(instance), copies)
  cloneMembers(Object.assign(instance, value as Members), copies)
  return Object.setPrototypeOf(instance, prototype)
}

const isTypedArray = (value: object): boolean => ArrayBuffer.isView(value) && "length" in value

/** Other built-in objects, such as those of `Temporal`, cannot be copied and are shared. */
function emptyLike(value: object): object | undefined {
  switch (tagOf(value)) {
    case "Object":
      return Object.create(null)
    case "Map":
      return new Map()
    case "Set":
      return new Set()
    case "Date":
      return new Date(Number(value))
    default:
      return undefined
  }
}

/** An arrow function of the copy would change the original. */
function requireUnbound(instance: object): void {
  if (Object.values(instance).some((member) => typeof member === "function" && !member.prototype)) {
    throw new TypeError(`${classOf(instance)} has bound functions, so it needs a method clone()`)
  }
}

function cloneEntries(source: object, target: object, copies: Copies): void {
  if (target instanceof Set) {
    for (const item of source as Set<unknown>) target.add(clone(item, copies))
  } else if (target instanceof Map) {
    for (const [key, item] of source as Map<unknown, unknown>) {
      target.set(clone(key, copies), clone(item, copies))
    }
  }
}

function cloneMembers(
  shallowCopy: Members,
  copies: Copies,
  names = Object.keys(shallowCopy),
): object {
  for (const name of names) {
    const member = shallowCopy[name]
    if (isObject(member)) shallowCopy[name] = clone(member, copies)
  }
  return shallowCopy
}

/** The path to the first difference, such as `.items.0`. Undefined for equal values. */
export function findDifference(
  a: unknown,
  b: unknown,
  seen: Copies = new Map(),
): string | undefined {
  if (a === b || Object.is(a, b)) return undefined
  if (!isObject(a) || !isObject(b) || classOf(a) !== classOf(b)) return ""
  if (seen.get(a) === b) return undefined
  seen.set(a, b)
  const left = contentOf(a) as Members
  const right = contentOf(b) as Members
  const names = namesOf(left)
  for (const name of names) {
    const path = Object.hasOwn(right, name) ? findDifference(left[name], right[name], seen) : ""
    if (path !== undefined) return `.${name}${path}`
  }
  return names.length === namesOf(right).length ? undefined : ""
}

/** An optional member can be `undefined` or missing, and JSON drops it. */
const namesOf = (value: Members): string[] =>
  Object.keys(value).filter((name) => value[name] !== undefined || Array.isArray(value))

const classOf = (value: object): string | undefined =>
  Object.getPrototypeOf(value)?.constructor?.name

/** An object whose members show all of the value. The order in maps and sets does not count. */
function contentOf(value: object): object {
  switch (tagOf(value)) {
    case "Object":
    case "Array":
      return value
    case "Map":
      return [...(value as Map<unknown, unknown>)].sort(([a], [b]) => byText(a, b))
    case "Set":
      return [...(value as Set<unknown>)].sort(byText)
    case "Date":
      return { time: Number(value) }
    case "ArrayBuffer":
      return new Uint8Array(value as ArrayBuffer)
    default:
      return { text: String(value) }
  }
}

const byText = (a: unknown, b: unknown): number => Number(`${a}` > `${b}`) - Number(`${a}` < `${b}`)
