// Each package has a table with the form of each route's success: `http/forms.ts`, `_http/forms.py`
// and `form.rs`. This test shows them the same responses for each route of the OpenAPI document.

import assert from "node:assert/strict"
import { test } from "node:test"
import { startServer } from "../../../tests/support/server.mjs"
import { requireOwnSuccess } from "../../typescript/dist/http/foreign.js"
import { formOf, routeOf } from "../../typescript/dist/http/forms.js"
import { DRIVERS } from "./clients.mjs"
import { startDriver } from "./driver.mjs"

const UNKNOWN = "no web page"

/** The routes on which the tables differ, with the forms of TypeScript, Python and Rust. */
const DIFFERENCES = [
  // The server's response fits all three.
  [/^POST \/-\/links$/, ["{expires_at_ms} {token} {url}", "{expires_at_ms}", "{url}"]],
  [/^POST \/-\/keys$/, ["{key_id} {token}", "{key_id}", "{key_id}"]],
  [
    /^(GET|PUT|PATCH) .*\/subscriptions.*\/{id}$/,
    [
      "{lease_ttl_ms} {streams} {wake_stream}",
      "{lease_ttl_ms} {wake_stream}",
      "{lease_ttl_ms} {streams}",
    ],
  ],
  [/^GET \/-\/stats$/, ["{started_at_ms}", "{started_at_ms}", "{samples}"]],
  [/^GET \/-\/usage\//, ["{stored_bytes}", "{stored_bytes}", "{bucket_id}"]],
  [
    /^POST \/-\/purge$/,
    ["{requested_at_ms} status 202", "{requested_at_ms} status 202", "{requested_at_ms}"],
  ],
  [/^GET \/-\/refusals$/, ["{refusals}", "{refusals}", UNKNOWN]],
  // In JavaScript, each array has the member `keys`.
  [/^(GET \/-\/keys|POST \/-\/webhook-keys)$/, ["{keys} a list", "{keys}", "{keys}"]],
  // Rust's table also serves the command line, which has more routes.
  [/^GET (\/ds)?\/{bucket}$/, [UNKNOWN, UNKNOWN, "{bucket_id}"]],
  [/^GET \/-\/readyz$/, [UNKNOWN, UNKNOWN, "{recovered}"]],
  [/^GET .*\/jwks.json$/, [UNKNOWN, UNKNOWN, "{keys}"]],
  [/^(GET|POST|DELETE) \/-\/split$/, [UNKNOWN, UNKNOWN, "{phase}"]],
  [/^POST \/-\/split\/plan$/, [UNKNOWN, UNKNOWN, "{objects}"]],
  [/^(PUT|POST) .*\/restore$/, [UNKNOWN, UNKNOWN, "receipt"]],
  [/^PUT .*\/restore\/snapshot\//, [UNKNOWN, UNKNOWN, "receipt"]],
]

const response = (status, headers = {}, body = "") => ({ status, headers, body })
const typed = (type, body) => response(200, { "content-type": type }, body)
const json = (value) => typed("application/json", JSON.stringify(value))
const OFFSET = { "stream-next-offset": "1" }

/** Groups of responses by name. What accepts one group can also accept later ones. */
const samplesWith = (members) => [
  { anything: typed("text/html", "<html>") },
  { [UNKNOWN]: typed("text/plain", "ok") },
  { "any object": json({}) },
  {
    ...Object.fromEntries(members.map((name) => [`{${name}}`, json({ [name]: 1 })])),
    "a list": json([{ status: 204 }]),
    "status 202": response(202),
  },
  { content: response(200, { ...OFFSET, "stream-up-to-date": "true" }, "a message") },
  { receipt: response(201, OFFSET) },
]

/** The names of the responses that a package accepts in the first group where it accepts any. */
async function formIn(fits, request, samples) {
  for (const group of samples) {
    const verdicts = await fits({ ...request, responses: Object.values(group) })
    const accepted = Object.keys(group).filter((_, index) => verdicts[index])
    if (accepted.length > 0) return accepted.join(" ")
  }
  assert.fail(`no response fits ${request.method} ${request.path}`)
}

function fitsTypeScript({ method, path, responses }) {
  const route = routeOf(method, path)
  const verdicts = responses.map(({ status, headers, body }) => {
    const whole = { bytes: Buffer.from(body) }
    const incoming = { status, headers: new Headers(headers), whole, chunks: [].values() }
    // A HEAD has the form of its GET, which the method that sends it checks.
    const call = { route: route.replace(/^HEAD/, "GET"), form: formOf(route) }
    return requireOwnSuccess(incoming, call).then(
      () => true,
      () => false,
    )
  })
  return Promise.all(verdicts)
}

function fitsInDriver(t, command) {
  const driver = startDriver(command)
  t.after(driver.stop)
  return (request) => driver.call({ op: "fits", ...request })
}

/** The server's routes, each with the members that the JSON of its successes can have. */
async function routesOfServer(t) {
  const server = await startServer(process.env.HEADWATER_BINARY, ["serve"])
  t.after(() => server.stop())
  const { paths, components } = await (await fetch(`${server.url}/-/openapi.json`)).json()
  function membersOf({ responses }) {
    const successes = Object.entries(responses).filter(([status]) => status.startsWith("2"))
    const contents = successes.flatMap(([, { content = {} }]) => Object.values(content))
    const choices = contents.flatMap(({ schema }) => schema?.anyOf ?? schema?.oneOf ?? [schema])
    const schemas = choices.map((schema) => components.schemas[schema?.$ref?.split("/").pop()])
    return schemas.flatMap((schema) => Object.keys(schema?.properties ?? {})).sort()
  }
  return Object.entries(paths).flatMap(([template, operations]) =>
    Object.entries(operations).map(([method, operation]) => ({
      method: method.toUpperCase(),
      template,
      members: membersOf(operation),
    })),
  )
}

test("the packages expect the same form for each route", { timeout: 300_000 }, async (t) => {
  const drivers = [DRIVERS["python-async"], DRIVERS.rust]
  const packages = [fitsTypeScript, ...drivers.map((command) => fitsInDriver(t, command))]
  const unused = new Set(DIFFERENCES)
  const surprises = []
  for (const { method, template, members } of await routesOfServer(t)) {
    const request = { method, path: template.replace(/{\w+}/g, "name") }
    const samples = samplesWith(members)
    const forms = await Promise.all(packages.map((fits) => formIn(fits, request, samples)))
    const difference = DIFFERENCES.find(([pattern]) => pattern.test(`${method} ${template}`))
    unused.delete(difference)
    const expected = difference?.[1] ?? forms.map(() => forms[0])
    if (forms.every((form, index) => form === expected[index])) continue
    const [typescript, python, rust] = forms
    surprises.push({ route: `${method} ${template}`, typescript, python, rust })
  }
  assert.deepEqual(surprises, [])
  assert.deepEqual([...unused], [], "no route has these differences")
})
