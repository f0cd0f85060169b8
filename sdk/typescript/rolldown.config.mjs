// Bundles the package into few files, because each one adds to the start of a program in Node.js.

import { readFileSync } from "node:fs"

/** @param {string} path */
const read = (path) => readFileSync(new URL(path, import.meta.url), "utf8")

const { exports, dependencies, peerDependencies } = JSON.parse(read("package.json"))
const entryPoints = Object.values(exports).map((path) => path.replace(/^\.\/dist\/|\.js$/g, ""))
/** Tests import these modules. The package does not export them. */
const tested = [
  "ai/backend",
  "ai/changes",
  "ai/chat-log",
  "ai/events",
  "ai/turn",
  "http/foreign",
  "http/forms",
  "state/identity",
  "state/outbox",
]
const external = Object.keys({ ...dependencies, ...peerDependencies })

/** The hash function of `signLink` is bundled, since it is a small part of a large library. */
const licences = {
  name: "licences",
  /** @this {{ emitFile(file: object): string }} */
  generateBundle() {
    const source = `# @noble/hashes\n\n${read("node_modules/@noble/hashes/LICENSE")}`
    this.emitFile({ type: "asset", fileName: "LICENSES.md", source })
  },
}

/** A file with these modules, and with what they import unless an earlier group has that. */
const group = (/** @type {string} */ name, /** @type {string[]} */ modules) => ({
  name,
  test: (/** @type {string} */ id) =>
    modules.some((module) => id.replaceAll("\\", "/").endsWith(`/src/${module}.ts`)),
})

/** With its own file, these are all that the main entry point loads. */
const groups = [
  // Each page loads it. Entry points share it, and so have the same classes.
  group("client", ["headwater", "unframer"]),
  group("answers-and-logs", ["answers/drain", "answers/relay", "documents/shared-log"]),
]

export default {
  input: Object.fromEntries([...entryPoints, ...tested].map((name) => [name, `src/${name}.ts`])),
  external: [/^node:/, ...external.map((name) => new RegExp(`^${name}(/|$)`))],
  // The entry point for React does keep its "use client".
  checks: { moduleLevelDirective: false },
  platform: "neutral",
  // A page's bundler may keep a variable for each constant.
  optimization: { inlineConst: { mode: "all" } },
  preserveEntrySignatures: "strict",
  plugins: [licences],
  output: {
    dir: "dist",
    cleanDir: true,
    chunkFileNames: "chunks/[name].js",
    codeSplitting: { groups },
    comments: { jsdoc: false },
    minifyInternalExports: false,
    sourcemap: true,
  },
}
