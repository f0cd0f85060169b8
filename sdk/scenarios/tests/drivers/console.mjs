// The driver of the console, which it uses in Chromium. An alert on the page is a failure.

import { launch } from "./browser.mjs"
import { serve } from "./serve.mjs"

const HANG_MS = 120_000

const browser = await launch()
const context = await browser.newContext({ viewport: { width: 1400, height: 900 } })
context.setDefaultTimeout(HANG_MS)
const page = await context.newPage()
// A proxy can get the port of an earlier one, and so the page its credential.
await page.addInitScript(() => sessionStorage.clear())

const button = (name, scope = page) => scope.getByRole("button", { name, exact: true })
const row = (hasText) => page.locator("tr", { hasText })
/** A real click waits for several frames. */
const press = (name, scope) => button(name, scope).dispatchEvent("click")

/** Changes the view without a load, as the browser's history does. */
async function open({ url, token }, path) {
  if (!page.url().startsWith(`${url}/`)) {
    await page.goto(`${url}/-/console/-/keys`)
    await page.getByLabel("API key").fill(token)
    await press("Sign in")
    await button("Sign out").waitFor()
  }
  await page.evaluate(async (address) => {
    history.pushState(null, "", address)
    dispatchEvent(new PopStateEvent("popstate"))
    await new Promise(requestAnimationFrame)
  }, `/-/console${path}`)
}

/** Waits until the page shows `success`, or `scope` an alert. */
async function outcome(success, scope = page) {
  const alert = scope.locator("[role=alert]")
  await alert.or(success).first().waitFor({ state: "attached" })
  const [text] = await alert.allTextContents()
  if (text) throw new Error(text)
}

/** A dialog reports success by closing. `confirm` has a second button if it asks a question. */
async function submit(opener, fields, confirm, scope) {
  await press(opener, scope)
  const dialog = page.locator("dialog")
  for (const [label, value] of Object.entries(fields)) {
    const field = dialog.getByLabel(label)
    await (value.buffer ? field.setInputFiles(value) : field.fill(value))
  }
  for (const name of [confirm].flat()) await press(name, dialog)
  // The tail behind the dialog can report a deleted stream before the dialog has its response.
  await outcome(page.locator("body:not(:has(dialog))"), dialog)
}

async function listedNames() {
  const names = page.locator("td .name")
  await outcome(names)
  return names.allTextContents()
}

/** Each has the path of its view, and what the user does there. */
function operations(request) {
  const { path, bucket = path?.split("/")[1] } = request
  const name = (request.to ?? path)?.split("/")[2]
  const subscription = `/-/subscriptions/${bucket}/${request.subscription}`
  const dialog = (view, ...args) => [view, () => submit(...args)]
  const file = {
    name: "state",
    mimeType: "text/plain",
    buffer: Buffer.from(request.snapshot ?? ""),
  }
  const snapshot = { File: file, "It covers everything before": "1" }
  const attrs = { "One JSON object": JSON.stringify(request.attrs) }
  const limits = { Streams: `${request.max_streams}` }

  async function append() {
    await page.getByLabel("Message", { exact: true }).fill(JSON.stringify(request.messages))
    await press("Append")
    await outcome(page.locator("textarea:placeholder-shown"))
  }
  async function fork() {
    await page.locator("summary", { hasText: "#0" }).click()
    await submit("Fork from here…", { "Name of the fork": name }, "Create fork")
  }
  async function createKey() {
    await page.getByLabel("What it is for").fill(request.label)
    await page.getByLabel("Where").fill(request.scopes[0].split(":")[0])
    await press("Create key")
    await outcome(page.getByText("Copy this key now"))
  }
  return {
    list: [`/${bucket}`, listedNames],
    list_keys: ["/-/keys", listedNames],
    append: [path, append],
    fork: [path, fork],
    create_key: ["/-/keys", createKey],
    pause: [subscription, () => press("Pause").then(() => outcome(button("Resume")))],
    create: dialog(`/${bucket}`, "New stream", { Name: name }, "Create stream"),
    close: dialog(path, "Close…", {}, "Close stream"),
    delete: dialog(path, "Delete…", {}, "Delete stream"),
    set_attrs: dialog(path, "Change attributes…", attrs, "Save attributes"),
    publish_snapshot: dialog(path, "Publish a snapshot…", snapshot, "Publish snapshot"),
    retain: dialog(path, /^Discard the /, {}, "Discard them"),
    set_rule: dialog(path, "Change the rule…", { Rule: request.rule }, [
      "Set rule",
      "Set this rule",
    ]),
    create_bucket: dialog("/-/buckets", "New bucket", { Name: bucket }, "Create bucket"),
    delete_bucket: dialog("/-/buckets", "Delete…", {}, "Delete bucket", row(bucket)),
    set_limits: dialog(`/-/usage/${bucket}`, "Edit limits…", limits, "Save limits"),
    revoke_key: dialog("/-/keys", "Revoke…", {}, "Revoke key", row(request.key_id)),
    seek: dialog(subscription, "Replay…", { From: request.offset }, [
      "Move the cursor",
      "Skip them",
    ]),
  }
}

await serve(async (request, client) => {
  const [view, act] = operations(request)[request.op]
  await open(client, view)
  return act()
})
await browser.close()
