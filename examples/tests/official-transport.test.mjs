// The guide names this fault. If the test fails after an upgrade, correct the guide.

import { test } from "node:test"
import { build } from "esbuild"
import { setUp, shows } from "./support.mjs"

const PAGE = `
  import { createDurableChatTransport } from "@durable-streams/aisdk-transport"
  // It also leaves the error unhandled.
  addEventListener("unhandledrejection", (event) => event.preventDefault())
  const fetchClient = async () => Response.json({ streamUrl: "/demo/answer" })
  createDurableChatTransport({ api: "/", fetchClient })
    .sendMessages({ chatId: "a", messages: [] })
    .then(async (chunks) => { for await (const chunk of chunks) document.body.append(chunk) })
    .then(() => document.body.append("ended"), () => document.body.append("failed"))`

test("the official AI transport does not go on after kill -9", async (t) => {
  const { server, open, bucket } = await setUp(t)
  const answer = await bucket.stream("answer").create()
  const stdin = { contents: PAGE, resolveDir: import.meta.dirname }
  const { outputFiles } = await build({ stdin, bundle: true, write: false })
  const page = await open("")
  await page.setContent("<body></body>")
  await page.addScriptTag({ content: outputFiles[0].text })
  for (const text of ["a", "aa", "aaa"]) {
    await answer.append(["a"])
    await shows(page, "body", text)
  }
  await server.crash()
  await answer.close("b")
  await shows(page, "body", "aaafailed")
})
