// Bundles the pages that `headwater dev` serves into dist/pages, the chat's page into dist/chat,
// and its backend into dist/backend.js. The board goes into dist/board and dist/board.js, and the
// channels and the logs likewise.

import { build } from "esbuild"

/** @type {import("esbuild").BuildOptions} */
const options = { bundle: true, format: "esm", sourcemap: true, loader: { ".html": "copy" } }
const pages = ["editor", "orders"].flatMap((name) => [`${name}/index.html`, `${name}/page.ts`])

await build({
  ...options,
  entryPoints: ["index.html", "style.css", ...pages],
  outdir: "dist/pages",
})
await build({
  ...options,
  entryPoints: ["chat/index.html", "chat/page.tsx", "style.css"],
  entryNames: "[name]",
  outdir: "dist/chat",
})
await build({
  ...options,
  entryPoints: ["board/page.tsx", "style.css"],
  entryNames: "[name]",
  minify: true,
  outdir: "dist/board",
})
await build({
  ...options,
  entryPoints: ["channels/index.html", "channels/page.tsx", "style.css"],
  entryNames: "[name]",
  outdir: "dist/channels",
})
await build({
  ...options,
  entryPoints: ["logs/index.html", "logs/page.ts", "style.css", "@xterm/xterm/css/xterm.css"],
  entryNames: "[name]",
  outdir: "dist/logs",
})
await build({
  ...options,
  entryPoints: {
    backend: "chat/backend.ts",
    board: "board/backend.tsx",
    channels: "channels/backend.ts",
    logs: "logs/backend.ts",
  },
  platform: "node",
  packages: "external",
  outdir: "dist",
})
