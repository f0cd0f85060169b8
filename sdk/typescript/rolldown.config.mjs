// Bundles the package into few files, because each one adds to the start of a program in Node.js.

import { readFileSync } from "node:fs"

/** @param {string} path */
const read = (path) => readFileSync(new URL(path, import.meta.url), "utf8")

const { exports, peerDependencies } = JSON.parse(read("package.json"))
const entryPoints = Object.values(exports).map((path) => path.replace(/^\.\/dist\/|\.js$/g, ""))
/** Tests import these modules. The package does not export them. */
const tested = [
  "ai/backend",
  "ai/changes",
  "ai/chat-log",
  "ai/events",
  "ai/turn",
  "event-parser",
  "http/foreign",
  "http/forms",
  "state/identity",
  "state/outbox",
]
const external = Object.keys(peerDependencies)

/** `signLink` is synchronous, so its hash function cannot load on demand, and is bundled. */
const licences = {
  name: "licences",
  /** @this {{ emitFile(file: object): string }} */
  generateBundle() {
    const source = `# @noble/hashes\n\n${read("node_modules/@noble/hashes/LICENSE")}`
    this.emitFile({ type: "asset", fileName: "LICENSES.md", source })
  },
}

export default {
  input: Object.fromEntries([...entryPoints, ...tested].map((name) => [name, `src/${name}.ts`])),
  external: [/^node:/, ...external.map((name) => new RegExp(`^${name}(/|$)`))],
  // The entry point for React does keep its "use client".
  checks: { moduleLevelDirective: false },
  platform: "neutral",
  preserveEntrySignatures: "strict",
  plugins: [licences],
  output: {
    dir: "dist",
    cleanDir: true,
    chunkFileNames: "chunks/[name].js",
    // The client with all that it imports. Entry points share it, and so have the same classes.
    codeSplitting: { groups: [{ name: "client", test: /src[\\/]headwater\.ts$/ }] },
    comments: { jsdoc: false },
    minifyInternalExports: false,
    sourcemap: true,
  },
}
