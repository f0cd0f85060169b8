// The arguments with which `./test changed` and `./test quick` run only a part of a step.

import { basename } from "node:path"

/** @import { Cause } from "./steps.mjs" */

const CLIENTS = [
  { folder: "sdk/typescript/", names: ["typescript", "chromium", "console"] },
  { folder: "sdk/python/", names: ["python", "python-async"] },
  { folder: "sdk/rust/", names: ["rust", "rust-async", "cli"] },
  { folder: "crates/cli/", names: ["cli"] },
  { folder: "crates/server/console/", names: ["console"] },
]

/**
 * The clients of the changed packages. Without arguments, the scenarios run for all clients.
 * @param {Cause[]} causes
 */
export function clientsOf(causes) {
  const clients = causes.map(({ path }) => CLIENTS.find(({ folder }) => path.startsWith(folder)))
  return clients.includes(undefined) ? [] : clients.flatMap((client) => client?.names ?? [])
}

/**
 * The tests of the examples that read the changed pages, if nothing else has changed.
 * @param {Cause[]} causes
 */
export function exampleTestsOf(causes) {
  const readers = causes.map(({ reader }) => reader ?? "")
  const areTests = readers.every((reader) => reader.endsWith(".test.mjs"))
  return areTests ? readers.map((reader) => `tests/${basename(reader)}`) : []
}

/**
 * The changed tests, those that read a changed page, and `test_examples`, which reads all pages.
 * @param {Cause[]} causes
 */
export function documentTestsOf(causes) {
  const files = causes.map(({ path, reader }) => reader ?? path)
  const modules = files.map((file) =>
    file.endsWith(".md") ? "test_examples" : basename(file, ".py"),
  )
  return modules.every((name) => name.startsWith("test_")) ? modules.map((name) => `${name}.`) : []
}

/**
 * The beginnings of the names of a package's test files: the changed modules and folders at the top
 * of its source, in the singular.
 * @param {Cause[]} causes
 */
export function topicsOf(causes) {
  const top = /\/src\/(?:headwater_client\/)?_*([\w-]+?)s?[./]/
  return causes.flatMap(({ path }) => path.match(top)?.[1] ?? [])
}
