// Finds the files that use a changed file by its name: the tests of a page, or of a command. Does no
// I/O.

import { basename, dirname } from "node:path"

/** @typedef {Map<string, string>} Sources The text of each file, by its path. */

/** These Rust tests walk through the whole checkout. */
const READERS_OF_ALL = ["crates/cli/tests/it/tidy.rs", "crates/cli/tests/it/modules.rs"]
/** A pattern or a template for the names of pages. */
const ANY_PAGE = /docs\/[^\s"`]*[{*][^\s"`]*\.md|\*\.md/
const COMMAND = /^crates\/cli\/src\/commands\/(\w+)/
const DISPATCHER = "crates/cli/src/commands.rs"
/** Each test starts a server with one of these. */
const SERVERS = ["serve", "dev"]
/** The products may print the name of a command, but do not run it. */
const RUNS_NO_COMMAND = /^(crates\/(?!torture\/)|sdk\/rust\/|(sdk\/\w+|console)\/src\/)/

/** @param {string} file */
export const isTest = (file) => /(^|\/)test_\w+\.py$|\.test\.mjs$/.test(file)

/** @param {string} file */
const isPage = (file) => file.endsWith(".md")

/**
 * @param {Sources} sources
 * @param {(text: string, file: string) => boolean} matches
 */
function search(sources, matches) {
  return [...sources].flatMap(([file, text]) => (matches(text, file) ? [file] : []))
}

/**
 * The only commands that run the code of this file. Without a result, any use of the binary may.
 * @param {string} file
 * @param {Sources} sources
 */
export function verbsOf(file, sources) {
  const modules = new Set([file.match(COMMAND)?.[1]])
  const verbs = []
  // The loop also visits the modules that it adds.
  for (const name of modules) {
    if (!name || SERVERS.includes(name)) return undefined
    const call = new RegExp(`Verb::(\\w+)\\(.* => ${name}::`, "g")
    const calls = [...(sources.get(DISPATCHER) ?? "").matchAll(call)]
    if (calls.length === 0) return undefined
    verbs.push(...calls.map(([, verb]) => verb.replace(/\B[A-Z]/g, "-$&").toLowerCase()))
    const use = new RegExp(`\\b(commands|super)::(\\{[^;]*)?\\b${name}\\b`)
    const users = search(sources, (text, it) => it.startsWith("crates/cli/src/") && use.test(text))
    for (const user of users) modules.add(user.match(COMMAND)?.[1])
  }
  return verbs
}

/**
 * Whether a Python file imports a file of tests, as its sibling or by its full name.
 * @param {string} text
 * @param {string} file
 * @param {string} used
 */
function imports(text, file, used) {
  if (!isTest(used) || !used.endsWith(".py")) return false
  const folder = dirname(file) === dirname(used) ? "" : dirname(used).replaceAll("/", ".")
  return new RegExp(`^(from|import) ${folder}.*\\b${basename(used, ".py")}\\b`, "m").test(text)
}

/**
 * @param {string} used
 * @param {Sources} sources
 */
function directReaders(used, sources) {
  const verbs = verbsOf(used, sources)?.join("|")
  const call = new RegExp(`(headwater |BINARY\\S* )(${verbs})\\b`)
  const word = new RegExp(`["'\`](${verbs})( |["'\`](?!:))`)
  const path = new RegExp(`(["'\`]|[.}]/)${used.replace(/[^\w/-]/g, "\\$&")}["'\`]`)
  return search(sources, (text, file) => {
    if (isPage(file)) return Boolean(verbs) && call.test(text)
    if (verbs && !RUNS_NO_COMMAND.test(file) && (call.test(text) || word.test(text))) return true
    // Each package names its own README in the same way.
    if (used === "README.md" && file.startsWith("sdk/")) return false
    if (used.startsWith("docs/") && ANY_PAGE.test(text)) return true
    return (text.includes(used) && path.test(text)) || imports(text, file, used)
  })
}

/**
 * The files that name this one, also through a page or a test.
 * @param {string} changed
 * @param {Sources} sources
 */
export function readersOf(changed, sources) {
  const found = new Set([changed])
  for (const file of found) {
    if (file !== changed && !isPage(file) && !isTest(file)) continue
    for (const reader of directReaders(file, sources)) found.add(reader)
  }
  return [...found, ...READERS_OF_ALL].filter((file) => file !== changed && !isPage(file))
}
