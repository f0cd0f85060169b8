// Verifies webhooks with each client package, through its driver of sdk/scenarios.

import { randomUUID } from "node:crypto"
import { after } from "node:test"
import { startDriver } from "../../sdk/scenarios/tests/driver.mjs"

const PROGRAMS = process.env.TEST_PROGRAMS ?? `${process.env.CARGO_TARGET_DIR ?? "target"}/debug`
const DRIVERS = {
  typescript: `${process.env.PACKAGE_NODE ?? "node"} sdk/typescript/tests/driver.mjs`,
  python: "sdk/python/.venv/bin/python sdk/python/tests/driver.py async",
  rust: `${PROGRAMS}/examples/scenario-driver async`,
}

export const PACKAGES = process.env.PACKAGES?.split(",") ?? Object.keys(DRIVERS)

const drivers = new Map(PACKAGES.map((name) => [name, startDriver(DRIVERS[name])]))
after(() => Promise.all([...drivers.values()].map((driver) => driver.stop())))

/** A function that verifies `{ body, signature }` with a client that has no keys yet. */
export async function newVerifier(name, url) {
  const driver = drivers.get(name)
  const client = randomUUID()
  await driver.call({ op: "client", client, url })
  return (webhook) => driver.call({ op: "verify_webhook", client, ...webhook })
}
