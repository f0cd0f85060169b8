/** Structural sharing: gives the unchanged parts of a copied state their earlier identity. */

import { isObject, tagOf } from "../kinds.js"

/** A hash covers only the beginning of a part, which tells the items of a list apart. */
const HASHED_LEVELS = 3
const HASHED_MEMBERS = 16
const HASHED_CHARACTERS = 64
/** A moved part is compared with so many others of its hash. */
const MAX_CANDIDATES = 16
const MAX_COMPARED_BYTES = 4096

/** A part of the copy, and what the previous state has in its place. */
type Place = { part: object; old: unknown }

/**
 * Replaces the parts of `copy` by equal ones of `previous`. It goes down level by level, and looks
 * for each part in its own place first, and then among the unused parts of its level.
 */
export function reuseEqualParts<S>(previous: S | undefined, copy: S): S {
  if (!isObject(previous) || !isObject(copy)) return copy
  const pairs = new Pairs()
  const changed = new Set<object>()
  let places: Place[] = [{ part: copy, old: previous }]
  let spare: object[] = [previous]
  while (places.length > 0) {
    places = places.filter(({ part, old }) => !pairs.add(part, old))
    pairMoved(pairs, places, spare)
    places = places.flatMap((place) => {
      if (pairs.oldOf.has(place.part) || changed.has(place.part)) return []
      changed.add(place.part)
      return placesIn(place)
    })
    const unused = new Set(spare.filter((old) => !pairs.used.has(old)))
    spare = [...unused].flatMap((old) => valuesOf(old)?.filter(isObject) ?? [])
  }
  const reuse = <V>(value: V) => (pairs.oldOf.get(value) ?? value) as V
  for (const part of changed) if (valuesOf(part)) replaceMembers(part, reuse)
  return reuse(copy)
}

/** Equal parts, one to one, so that a test such as `card === state.selected` keeps its result. */
class Pairs {
  readonly oldOf = new Map<unknown, unknown>()
  readonly used = new Set<unknown>()

  /** Pairs the two and all their parts if they are equal, and otherwise nothing. */
  add(part: object, old: unknown): boolean {
    const added: object[] = []
    if (this.#compare(part, old, added)) return true
    for (const each of added) {
      this.used.delete(this.oldOf.get(each))
      this.oldOf.delete(each)
    }
    return false
  }

  #compare(part: unknown, old: unknown, added: object[]): boolean {
    if (Object.is(part, old)) return true
    if (!isObject(part) || !isObject(old)) return false
    if (this.oldOf.has(part) || this.used.has(old)) return this.oldOf.get(part) === old
    const values = valuesOf(part)
    const oldValues = valuesOf(old)
    if (!values || values.length !== oldValues?.length) return false
    const differs = (value: unknown, at: number) =>
      !isObject(value) && !Object.is(value, oldValues[at])
    if (values.some(differs) || !haveSameShape(part, old)) return false
    this.oldOf.set(part, old)
    this.used.add(old)
    added.push(part)
    return values.every((value, at) => this.#compare(value, oldValues[at], added))
  }
}

function pairMoved(pairs: Pairs, places: Place[], spare: object[]): void {
  const unused = spare.filter((old) => !pairs.used.has(old))
  const byHash = new Map<number, object[]>()
  for (const old of unused) {
    const hash = hashOf(old)
    if (!byHash.has(hash)) byHash.set(hash, [])
    byHash.get(hash)?.push(old)
  }
  for (const { part, old } of places) {
    const candidates = byHash.get(hashOf(part)) ?? []
    const fits = (candidate: object) => candidate !== old && pairs.add(part, candidate)
    const index = candidates.slice(0, MAX_CANDIDATES).findIndex(fits)
    if (index >= 0) candidates.splice(index, 1)
  }
}

function hashOf(value: unknown, levels = HASHED_LEVELS): number {
  let hash = 0
  if (!isObject(value)) {
    const text = String(value).slice(0, HASHED_CHARACTERS)
    for (let at = 0; at < text.length; at++) hash = (31 * hash + text.charCodeAt(at)) | 0
  } else if (levels > 0) {
    for (const member of valuesOf(value)?.slice(0, HASHED_MEMBERS) ?? []) {
      hash = (8191 * hash + hashOf(member, levels - 1)) | 0
    }
  }
  return hash
}

/** Undefined if the content is too large or may be hidden, as in a class that has to copy itself. */
function valuesOf(value: object): unknown[] | undefined {
  if (Array.isArray(value)) return [...value]
  if ("clone" in value && typeof value.clone === "function") return undefined
  if (isRecord(value)) return Object.values(value)
  if (ArrayBuffer.isView(value)) {
    const { buffer, byteOffset, byteLength } = value
    if (byteLength > MAX_COMPARED_BYTES) return undefined
    return [...new Uint8Array(buffer, byteOffset, byteLength)]
  }
  if (Object.keys(value).length > 0) return undefined
  if (value instanceof Map) return [...value.values(), ...value.keys()]
  if (value instanceof Set) return [...value]
  return value instanceof Date ? [Number(value)] : undefined
}

const isRecord = (value: object): boolean =>
  Object.getPrototypeOf(value) === Object.prototype || tagOf(value) === "Object"

function haveSameShape(a: object, b: object): boolean {
  if (Object.getPrototypeOf(a) !== Object.getPrototypeOf(b)) return false
  if (Array.isArray(a) || !isRecord(a)) return true
  const names = Object.keys(b)
  return Object.keys(a).every((name, at) => name === names[at])
}

function placesIn({ part, old }: Place): Place[] {
  const names = isRecord(part) ? Object.keys(part) : undefined
  const oldValues = isObject(old)
    ? (names?.map((name) => Reflect.get(old, name)) ?? valuesOf(old))
    : []
  const places = valuesOf(part)?.map((value, at) => ({ part: value, old: oldValues?.[at] }))
  return places?.filter((place): place is Place => isObject(place.part)) ?? []
}

function replaceMembers(target: object, replace: (member: unknown) => unknown): void {
  if (target instanceof Map) {
    const entries = [...target]
    Map.prototype.clear.call(target)
    for (const [key, item] of entries) Map.prototype.set.call(target, replace(key), replace(item))
  } else if (target instanceof Set) {
    const items = [...target]
    Set.prototype.clear.call(target)
    for (const item of items) Set.prototype.add.call(target, replace(item))
  } else if (Array.isArray(target) || isRecord(target)) {
    for (const name of Object.keys(target)) {
      const member = Reflect.get(target, name)
      if (isObject(member)) Reflect.set(target, name, replace(member))
    }
  }
}
