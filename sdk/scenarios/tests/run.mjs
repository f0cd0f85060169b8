// Runs each scenario against the driver in $DRIVER. $ONLY selects scenarios by a pattern.

import { after, describe, test } from "node:test"
import alarms from "./alarms.mjs"
import answers from "./answers.mjs"
import appending from "./appending.mjs"
import buckets from "./buckets.mjs"
import callers from "./callers.mjs"
import cancellation from "./cancellation.mjs"
import { newContext, newServer } from "./context.mjs"
import credentials from "./credentials.mjs"
import { startDriver } from "./driver.mjs"
import following from "./following.mjs"
import intermediaries from "./intermediaries.mjs"
import joining from "./joining.mjs"
import lists from "./lists.mjs"
import methods from "./methods.mjs"
import { newCertificate } from "./nginx.mjs"
import ordering from "./ordering.mjs"
import positions from "./positions.mjs"
import records from "./records.mjs"
import redactions from "./redactions.mjs"
import retries from "./retries.mjs"
import scopes from "./scopes.mjs"
import silence from "./silence.mjs"
import states from "./states.mjs"
import transactions from "./transactions.mjs"
import turns from "./turns.mjs"
import workers from "./workers.mjs"
import writers from "./writers.mjs"

// The topics with long waits start early. Those of answers need quick responses, so they do not run
// while the browsers start.
const TABLE = {
  silence,
  methods,
  retries,
  following,
  lists,
  appending,
  joining,
  ordering,
  writers,
  workers,
  turns,
  answers,
  buckets,
  alarms,
  transactions,
  states,
  positions,
  redactions,
  scopes,
  credentials,
  records,
  callers,
  cancellation,
  intermediaries,
}
const { CLIENT } = process.env
// The other topics are rules of the packages that do not depend on the runtime.
const topics = ["chromium", "cli", "console"].includes(CLIENT) ? { intermediaries } : TABLE
const selected = new RegExp(process.env.ONLY ?? "")

const driver = startDriver(process.env.DRIVER, newCertificate())
const shared = await newServer()
after(() => Promise.all([driver.stop(), shared.stop()]))

/**
 * Each of these has the driver to itself, after the other scenarios. The first kind keeps it busy,
 * and the second has to tell a wait of 250 ms from the delays that others would cause.
 */
const ALONE = /^(ordering: 10,000 appends|appending: appends wait briefly)/

const chosen = Object.entries(topics)
  .flatMap(([topic, scenarios]) =>
    Object.entries(scenarios).map(([name, scenario]) => [`${topic}: ${name}`, scenario]),
  )
  .filter(([title]) => selected.test(title))

function register([title, scenario]) {
  test(title, { timeout: 300_000 }, async (t) => {
    const server = title.includes("kill -9") ? await newServer() : shared
    const context = await newContext(t, driver, server)
    if (server !== shared) t.after(() => server.kill())
    await scenario(context)
  })
}

// Each further scenario delays the others, and a client long-polls if its first event takes 5 s.
// The console has one page.
describe(CLIENT, { concurrency: CLIENT === "console" ? 1 : 5 }, () => {
  chosen.filter(([title]) => !ALONE.test(title)).forEach(register)
})
describe(`${CLIENT}, one at a time`, () => {
  chosen.filter(([title]) => ALONE.test(title)).forEach(register)
})
