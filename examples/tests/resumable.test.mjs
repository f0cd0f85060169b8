// Builds the application in the guide's `diff` blocks, before and after its change.

import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { test } from "node:test"
import { build } from "esbuild"
import { DIST, setUpWithKey, startBackend } from "./support.mjs"

const guide = readFileSync(new URL("../../docs/guides/ai-answers.md", import.meta.url), "utf8")
const diffs = [...guide.matchAll(/^```diff\n(.*?)^```$/gms)].map(([, text]) => text.split("\n"))

/** What a framework and a sign-in add around the route and the component. */
const FRAMEWORK = {
  "auth.ts": `export const authorize = async (_request: Request, id: string) => id === "one"`,
  "main.jsx": `
    import { createRoot } from "react-dom/client"
    import { Chat } from "./chat"
    createRoot(document.body).render(<Chat id="one" />)`,
  "server.js": `
    import { readFileSync } from "node:fs"
    import { serve } from "@hono/node-server"
    import * as route from "./route"
    const page = '<meta charset="utf-8"><body><script type="module" src="main.js"></script>'
    const reply = (body, type) => new Response(body, { headers: { "content-type": type } })
    function fetch(request) {
      const { pathname } = new URL(request.url)
      if (pathname === "/api/chat") return route[request.method](request)
      if (pathname !== "/main.js") return reply(page, "text/html")
      return reply(readFileSync(new URL("main.js", import.meta.url)), "text/javascript")
    }
    serve({ fetch, hostname: "127.0.0.1", port: 0 }, ({ port }) =>
      console.log("running on http://127.0.0.1:" + port))`,
}

/** Writes the lines that do not begin with `omitted`, and returns the path of the backend. */
async function buildApplication(t, name, omitted) {
  const folder = join(DIST, name)
  mkdirSync(folder, { recursive: true })
  t.after(() => rmSync(folder, { recursive: true }))
  cpSync(join(DIST, "../chat/model.ts"), join(folder, "model.ts"))
  for (const [file, text] of Object.entries(FRAMEWORK)) writeFileSync(join(folder, file), text)
  for (const lines of diffs) {
    const kept = lines.filter((line) => line[0] !== omitted).map((line) => line.slice(1))
    writeFileSync(join(folder, kept[0].split("/").at(-1)), kept.join("\n"))
  }
  const tsconfig = { extends: "../../tsconfig.json", include: ["route.ts", "chat.tsx"] }
  writeFileSync(join(folder, "tsconfig.json"), JSON.stringify(tsconfig))
  execFileSync(join(DIST, "../node_modules/.bin/tsc"), { cwd: folder, stdio: "inherit" })
  const options = { bundle: true, format: "esm", jsx: "automatic", absWorkingDir: folder }
  await build({ ...options, entryPoints: ["main.jsx"], outdir: "out" })
  const forNode = { platform: "node", packages: "external" }
  await build({ ...options, ...forNode, entryPoints: ["server.js"], outdir: "out" })
  return join(folder, "out/server.js")
}

test("the guide's change has at most 15 lines, added and removed together", () => {
  assert.equal(diffs.length, 2)
  assert.ok(diffs.flat().filter((line) => /^[+-]/.test(line)).length <= 15)
})

async function openAndAsk(t, name, omitted) {
  const { server, open, env } = await setUpWithKey(t)
  const program = await buildApplication(t, name, omitted)
  const page = await open((await startBackend(t, [process.execPath, program], env)).url)
  await page.getByRole("textbox").fill("word ".repeat(20))
  await page.keyboard.press("Enter")
  await page.getByText("You asked").waitFor()
  await page.reload()
  return { server, page }
}

test("before the change, a reload loses the answer", async (t) => {
  const { page } = await openAndAsk(t, "before", "+")
  await page.getByRole("textbox").waitFor()
  assert.deepEqual(await page.locator("p").allTextContents(), [])
})

test("after the change, the answer goes on through a reload and kill -9", async (t) => {
  const { server, page } = await openAndAsk(t, "after", "-")
  await page.getByText("You asked").waitFor()
  await server.crash()
  await page.getByText("the answer continues.").waitFor()
  const [question, answer, ...more] = await page.locator("p").allTextContents()
  assert.deepEqual([question, more], ["word ".repeat(20), []])
  assert.ok(answer.startsWith(`You asked “${question}”. Each word is on disk before you see it.`))
})
