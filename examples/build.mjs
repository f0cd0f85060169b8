// Bundles the pages into dist/pages, and the chat's worker into dist/worker.js.

import { build } from "esbuild"

const options = { bundle: true, format: "esm", sourcemap: true }
const pages = ["chat", "editor", "orders"].flatMap((name) => [
  `${name}/index.html`,
  `${name}/page.ts`,
])

await build({
  ...options,
  entryPoints: ["index.html", "style.css", ...pages],
  loader: { ".html": "copy" },
  outdir: "dist/pages",
})
await build({ ...options, entryPoints: ["chat/worker.ts"], platform: "node", outdir: "dist" })
