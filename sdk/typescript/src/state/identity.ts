/** Structural sharing: gives the unchanged parts of a copied state their earlier identity. */

import { isObject, tagOf } from "./values.js"

type Members = Map<unknown, unknown>

/** Replaces the parts of `copy` by equal ones of `previous`, also if they have moved. */
export function reuseEqualParts<S>(previous: S | undefined, copy: S): S {
  if (!isObject(previous) || !isObject(copy)) return copy
  const numbers = new Map<unknown, number>()
  const [before, after] = [partsOf(previous, numbers), partsOf(copy, numbers)]
  const results = matchInPlace(previous, copy, before, after)
  const spare = spareParts(before, new Set(results.values()))
  const reuse = (value: unknown): unknown => {
    const part = after.get(value)
    if (!part) return value
    const equal = results.get(value) ?? spare.get(part.content)?.pop()
    results.set(value, equal ?? value)
    if (!equal) replaceMembers(value as object, part.members, reuse)
    return equal ?? value
  }
  return reuse(copy) as S
}

interface Part {
  members: Members
  /** The state has several references to it. */
  isAliased?: boolean
  /** Equal parts have the same number. */
  content?: number
}

type Parts = Map<unknown, Part>

function partsOf(root: object, numbers: Map<unknown, number>): Parts {
  const parts: Parts = new Map()
  const membersFirst: [object, Part][] = []
  const collect = (value: unknown) => {
    if (!isObject(value)) return
    const known = parts.get(value)
    if (known) known.isAliased = true
    const members = !known && membersOf(value)
    if (!members) return
    const part = { members }
    parts.set(value, part)
    members.forEach(collect)
    membersFirst.push([value, part])
  }
  collect(root)
  numberParts(membersFirst, parts, numbers)
  return parts
}

/** In a cycle, a member has no content yet and counts by its identity, so no cycle is reused. */
function numberParts(membersFirst: [object, Part][], parts: Parts, numbers: Map<unknown, number>) {
  const numberOf = (value: unknown) =>
    numbers.get(value) ?? numbers.set(value, numbers.size + 1).size
  const aliased = new Map<string, number>()
  for (const [value, part] of membersFirst) {
    let text = `${numberOf(Object.getPrototypeOf(value))}`
    part.members.forEach((member, key) => {
      text += ` ${numberOf(key)}:${parts.get(member)?.content ?? -numberOf(member)}`
    })
    if (part.isAliased) {
      // Code can tell such a part from an equal one, as in `card === state.selected`.
      aliased.set(text, (aliased.get(text) ?? 0) + 1)
      text += ` #${aliased.get(text)}`
    }
    part.content = numberOf(text)
  }
}

/** Among equal parts, the one at the same place has priority. */
function matchInPlace(previous: object, copy: object, before: Parts, after: Parts): Members {
  const matches: Members = new Map()
  const visited = new Set<Part>()
  const visit = (old: unknown, value: unknown) => {
    const [oldPart, part] = [before.get(old), after.get(value)]
    if (!oldPart || !part || visited.has(part)) return
    visited.add(part)
    if (oldPart.content === part.content) matches.set(value, old)
    for (const [key, member] of part.members) visit(oldPart.members.get(key), member)
  }
  visit(previous, copy)
  return matches
}

/** The unused parts by their content, with the first one last. */
function spareParts(parts: Parts, used: Set<unknown>) {
  const spare = new Map<Part["content"], unknown[]>()
  for (const [value, { content }] of [...parts].reverse()) {
    if (used.has(value)) continue
    if (!spare.has(content)) spare.set(content, [])
    spare.get(content)?.push(value)
  }
  return spare
}

/** Undefined if the content may be hidden, as in a class that has to copy itself. */
function membersOf(value: object): Members | undefined {
  if ("clone" in value && typeof value.clone === "function") return undefined
  if (Array.isArray(value)) return new Map(value.entries())
  const tag = tagOf(value)
  if (tag === "Object") {
    return new Map(Reflect.ownKeys(value).map((key) => [key, Reflect.get(value, key)]))
  }
  if (tag === "Uint8Array") return new Map([[0, (value as Uint8Array).join()]])
  if (Object.keys(value).length > 0) return undefined
  if (tag === "Date") return new Map([[0, Number(value)]])
  if (tag === "Map") return new Map([...(value as Members)].flat().entries())
  return tag === "Set" ? new Map([...(value as Set<unknown>)].entries()) : undefined
}

function replaceMembers(target: object, members: Members, replace: (member: unknown) => unknown) {
  if (target instanceof Map) {
    const entries = [...target]
    target.clear()
    for (const [key, item] of entries) target.set(replace(key), replace(item))
  } else if (target instanceof Set) {
    target.clear()
    for (const item of members.values()) target.add(replace(item))
  } else {
    for (const [key, member] of members) {
      if (isObject(member)) Reflect.set(target, key as PropertyKey, replace(member))
    }
  }
}
