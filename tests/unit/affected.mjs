// Which test binaries a change affects. Does no I/O.

import { basename } from "node:path"

/** The crate of the tests that run the binary `headwater` without depending on its crate. */
const USES_BINARY = "headwater-client"
/** The integration tests of each of these take more than a minute. */
const SLOW = ["headwater", "headwater-server", "headwater-model", "headwater-sim"]

/** The crate with this name, and the crates that depend on it. */
function withDependents(crates, name) {
  const names = new Set([name])
  for (const used of names) {
    for (const crate of crates) if (crate.dependencies.includes(used)) names.add(crate.name)
  }
  return names.has("headwater") ? names.add(USES_BINARY) : names
}

/**
 * Maps the name of each affected crate to filters for its tests. The filter "" selects all tests.
 *
 * A crate is `{ name, folder, dependencies }`. A file outside all crates affects each.
 */
export function affectedTests(crates, paths) {
  const filters = new Map()
  const add = (name, filter) => filters.set(name, [...(filters.get(name) ?? []), filter])
  for (const path of paths) {
    const crate = crates.find(({ folder }) => path.startsWith(`${folder}/`))
    if (!crate) {
      for (const { name } of crates) add(name, "")
    } else if (path.startsWith(`${crate.folder}/tests/`)) {
      add(crate.name, "")
    } else {
      for (const name of withDependents(crates, crate.name)) add(name, "")
    }
  }
  // These tests read the sources of all crates.
  add("headwater", "tidy::")
  return filters
}

/** Like `affectedTests`, but only for the changed crates. The filters are for integration tests. */
export function ownTests(crates, paths) {
  const filters = new Map()
  for (const { name, folder } of crates) {
    const own = paths.filter((path) => path.startsWith(`${folder}/`))
    const names = own.map((path) => (SLOW.includes(name) ? basename(path, ".rs") : ""))
    if (names.length > 0) filters.set(name, names)
  }
  return filters
}
