/** The name and version that say which definition a snapshot or a result belongs to. */

import { JSON_TYPE, utf8 } from "../codec.js"
import { nameOf } from "./validation.js"

export const SNAPSHOT_TYPE_HEADER = "stream-snapshot-content-type"
/** A longer name is cut, so that the server accepts the content type. */
const MAX_NAME_LENGTH = 128

export interface Label {
  /** Percent-encoded. A stored snapshot can lack a name, and then has an empty one. */
  name: string
  version: number
}

export function labelOf(definition: { name?: unknown; version: number }): Label {
  const encoded = Array.from(utf8(nameOf(definition)), encodeByte).join("")
  return { name: encoded.slice(0, MAX_NAME_LENGTH), version: definition.version }
}

/** Capitals are escaped too, because the case of a content type does not count. */
function encodeByte(byte: number): string {
  const character = String.fromCharCode(byte)
  return /[a-z0-9._-]/.test(character) ? character : `%${byte.toString(16).padStart(2, "0")}`
}

export function snapshotType({ name, version }: Label): string {
  return `${JSON_TYPE}; state-version=${version}; state-name=${name}`
}

/** A snapshot that was not published by a state handle has version 0. */
export function parseLabel(contentType: string): Label {
  const name = /;\s*state-name\s*=\s*"?([^";\s]*)/i.exec(contentType)?.[1] ?? ""
  const version = /;\s*state-version\s*=\s*"?(\d+)"?\s*(;|$)/i.exec(contentType)?.[1] ?? 0
  return { name: name.toLowerCase(), version: Number(version) }
}

export function explainOwner(own: Label, found: Label): string {
  const owner = `the snapshot belongs to the state ${quote(found.name)}`
  return `${owner}, but this definition is named ${quote(own.name)}`
}

function quote(name: string): string {
  try {
    return JSON.stringify(decodeURIComponent(name))
  } catch {
    // The name was cut inside a character.
    return `"${name}"`
  }
}
