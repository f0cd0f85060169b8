// The command of each client's driver. `node --test` runs the files of clients/ side by side.

import { join, resolve } from "node:path"

const SDK = join(import.meta.dirname, "../..")
const TARGET = process.env.CARGO_TARGET_DIR || join(SDK, "../target")
const PYTHON = `${SDK}/python/.venv/bin/python ${SDK}/python/tests/driver.py`
const RUST = resolve(process.env.TEST_PROGRAMS || `${TARGET}/debug`, "examples/scenario-driver")

export const DRIVERS = {
  typescript: `${process.env.PACKAGE_NODE || "node"} ${SDK}/typescript/tests/driver.mjs`,
  python: `${PYTHON} blocking`,
  "python-async": `${PYTHON} async`,
  rust: `${RUST} blocking`,
  "rust-async": `${RUST} async`,
  cli: `node ${SDK}/scenarios/tests/drivers/cli.mjs`,
  chromium: `node ${SDK}/scenarios/tests/drivers/chromium.mjs`,
  console: `node ${SDK}/scenarios/tests/drivers/console.mjs`,
}

/** The blocking clients wrap the asynchronous ones, so `QUICK` runs only these topics for them. */
const BLOCKING_TOPICS = "^(methods|cancellation|callers|workers):"

export async function runScenarios(client) {
  if (process.env.QUICK && ["python", "rust"].includes(client)) process.env.ONLY ||= BLOCKING_TOPICS
  // The topics read these variables when they are imported.
  Object.assign(process.env, { CLIENT: client, DRIVER: DRIVERS[client] })
  await import("./run.mjs")
}
