// Chromium and a bundler, from the packages of the console.

import { createRequire } from "node:module"
import { CHROMIUM_FLAGS } from "../../../../tests/support/chromium.mjs"

const require = createRequire(new URL("../../../../console/", import.meta.url))

export function launch() {
  const { chromium } = require("playwright-core")
  return chromium.launch({ executablePath: process.env.CHROMIUM, args: CHROMIUM_FLAGS })
}

/** A script that puts the exports of the module `entry` into the global variable `name`. */
export async function bundle(entry, name) {
  const { build } = await import(require.resolve("vite"))
  const options = { write: false, minify: false, lib: { entry, name, formats: ["iife"] } }
  const [{ output }] = await build({ configFile: false, logLevel: "silent", build: options })
  return output[0].code
}
