// The arguments with which `./test changed` and `./test quick` run only a part of a step.

import { existsSync, readdirSync, readFileSync } from "node:fs"
import { isTest } from "./readers.mjs"

/** @import { Causes } from "./changes.mjs" */

const TYPESCRIPT_TESTS = "sdk/typescript/tests/"

const CLIENTS = [
  { folder: "sdk/typescript/", names: ["typescript", "chromium", "console"] },
  { folder: "sdk/python/", names: ["python", "python-async"] },
  { folder: "sdk/rust/", names: ["rust", "rust-async", "cli"] },
  { folder: "sdk/scenarios/tests/drivers/cli.mjs", names: ["cli"] },
  { folder: "console/src/", names: ["console"] },
  { folder: "crates/server/console/", names: ["console"] },
]

/**
 * The clients of the changed packages. Without arguments, the scenarios run for all clients.
 * @param {Causes} causes
 */
export function clientsOf({ files, readers }) {
  const paths = [...files, ...readers]
  const clients = paths.map((path) => CLIENTS.find(({ folder }) => path.startsWith(folder)))
  return clients.includes(undefined) ? [] : clients.flatMap((client) => client?.names ?? [])
}

/**
 * The beginnings of the names of a package's test files: the changed modules and folders at the top
 * of its source, in the singular.
 * @param {Causes} causes
 */
export function topicsOf({ files }) {
  const top = /\/src\/(?:headwater_client\/)?_*([\w-]+?)s?[./]/
  return files.flatMap((path) => path.match(top)?.[1] ?? [])
}

/**
 * The arguments of tests/unit/run.mjs.
 * @param {Causes} causes
 */
export function cratesOf({ files, readers }) {
  return [...files, ...readers.map((path) => `--reader=${path}`)]
}

/**
 * The test files among the causes. If there is another cause, the whole step runs.
 * @param {string} folder
 * @param {string[]} [others] The tests in that folder that belong to other steps.
 */
export function testsIn(folder, others = []) {
  /** @param {Causes} causes */
  return ({ files, readers }) => {
    const paths = [...files, ...readers].filter((path) => !others.includes(path))
    const areTests = paths.every((it) => it.startsWith(folder) && isTest(it) && existsSync(it))
    return areTests ? paths : []
  }
}

/**
 * Like `testsIn`, with the tests that use Python in the place of the Python package.
 * @param {Causes} causes
 */
export function typescriptTestsOf({ files, readers }) {
  const withPython = readdirSync(TYPESCRIPT_TESTS)
    .map((name) => `${TYPESCRIPT_TESTS}${name}`)
    .filter((path) => path.endsWith(".mjs") && readFileSync(path, "utf8").includes(".venv"))
  const own = files.flatMap((path) => (path.startsWith("sdk/python/") ? withPython : [path]))
  return testsIn(TYPESCRIPT_TESTS)({ files: own, readers })
}
