import { defineConfig } from "vite"

const GENERATED = "/*! Generated from console/ by `npm run build`. Licences: LICENSES.md. */"

// The server includes these files by their names, and makes the links of the page relative.
export default defineConfig({
  base: "./",
  build: {
    outDir: "../crates/server/console",
    emptyOutDir: true,
    modulePreload: false,
    license: { fileName: "LICENSES.md" },
    rolldownOptions: {
      output: {
        entryFileNames: "console.js",
        assetFileNames: "console.css",
        postBanner: GENERATED,
      },
    },
  },
})
