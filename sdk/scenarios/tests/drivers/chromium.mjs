// The driver of the TypeScript package in Chromium, on a page of another origin than the server's.

import { once } from "node:events"
import { createServer } from "node:http"
import { join } from "node:path"
import { bundle, launch } from "./browser.mjs"
import { forEachRequest, print } from "./serve.mjs"

const OPERATIONS = join(import.meta.dirname, "../../../typescript/tests/operations.mjs")

const site = createServer((_, response) => response.setHeader("content-type", "text/html").end())
await once(site.listen(0, "127.0.0.1"), "listening")
const browser = await launch()
const page = await browser.newPage({ ignoreHTTPSErrors: true })
await page.goto(`http://127.0.0.1:${site.address().port}`, { timeout: 120_000 })
await page.addScriptTag({ content: await bundle(OPERATIONS, "operations") })
await page.exposeFunction("reply", print)

const start = (request) => void window.operations.run(request, window.reply)
await forEachRequest((request) => page.evaluate(start, request))
await browser.close()
process.exit()
