// Which test binaries a change affects. Does no I/O.

import { basename } from "node:path"

/** The crate of the tests that run the binary `headwater` without depending on its crate. */
const USES_BINARY = "headwater-client"
/**
 * The crates whose tests `./test` runs, with filters for those that it leaves to the step `unit`.
 * They fill memory or go through whole tables, and would take a third of its time.
 */
const LONG = new Map([
  ["headwater-core", ["script::", "properties::"]],
  [
    "headwater-server",
    [
      "many_keys::",
      "idle_producers::",
      "listing_order::",
      "permissions::",
      "commits::slow_disk::",
      "subscriptions::capacity::",
      "forks::a_fork_deeper_than_the_limit",
      "http2::memory_stays_bounded",
      "limits::a_stream_of_a_small_server",
      "limits::with_full_memory",
      "listing::a_page_is_full",
      "tenants::expired_keys",
    ],
  ],
  [
    "headwater",
    [
      "bench::",
      "config::tests::",
      "golden::",
      "many_files::",
      "import::completeness::",
      "redact::hidden::",
      "going_live::whatever_would_take_effect",
      "offline::a_backup_under_writes",
    ],
  ],
])
/**
 * What the build of `./test` cannot check. It has no traces, and clap checks the flags only with
 * debug assertions.
 */
const REPEATED = new Map([
  ["headwater-server", ["otel::"]],
  ["headwater", ["otel::", "help::"]],
])
/** The integration tests of each of these take more than a minute. */
const SLOW = ["headwater", "headwater-server", "headwater-model", "headwater-sim"]

const READER = "--reader="

/** The filter for the tests in a file. Any test may use a file that is not a module of tests. */
function filterOf(path) {
  const name = basename(path, ".rs")
  return !path.endsWith(".rs") || ["lib", "main", "support"].includes(name) ? "" : `${name}::`
}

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
 * A change of the form `--reader=PATH` is a file that reads a changed one.
 */
export function affectedTests(crates, changes) {
  const filters = new Map()
  const add = (name, filter) => filters.set(name, [...(filters.get(name) ?? []), filter])
  for (const change of changes) {
    const path = change.replace(READER, "")
    const crate = crates.find(({ folder }) => path.startsWith(`${folder}/`))
    if (!crate) {
      for (const { name } of crates) add(name, "")
    } else if (change.startsWith(READER)) {
      add(crate.name, filterOf(path))
    } else if (path.startsWith(`${crate.folder}/tests/`)) {
      add(crate.name, "")
    } else {
      for (const name of withDependents(crates, crate.name)) add(name, "")
    }
  }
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

/** The arguments of the test binaries in `./test`. */
export function testsInDefault() {
  return new Map([...LONG].map(([name, long]) => [name, long.map((it) => `--skip=${it}`)]))
}

/** The filters for all tests that `./test` leaves out. */
export function testsBeyondDefault(crates) {
  const filters = (name) => [...(LONG.get(name) ?? [""]), ...(REPEATED.get(name) ?? [])]
  return new Map(crates.map(({ name }) => [name, filters(name)]))
}
