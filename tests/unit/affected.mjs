// Which test binaries a change affects. Does no I/O.

import { basename } from "node:path"

/** The crate of the tests that run the binary `headwater` without depending on its crate. */
const USES_BINARY = "headwater-client"
const MODULE = "module:"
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
 * A crate is `{ name, folder, dependencies }`. A change is the path of a changed file, or
 * `module:PATH` for a Rust file that reads a changed page.
 */
export function affectedTests(crates, changes) {
  const filters = new Map()
  const add = (name, filter) => filters.set(name, [...(filters.get(name) ?? []), filter])
  for (const change of changes) {
    const path = change.replace(MODULE, "")
    const crate = crates.find(({ folder }) => path.startsWith(`${folder}/`))
    if (!crate) {
      for (const { name } of crates) add(name, "")
    } else if (change.startsWith(MODULE)) {
      const module = basename(path, ".rs")
      add(crate.name, ["lib", "main", "mod"].includes(module) ? "" : `${module}::`)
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
