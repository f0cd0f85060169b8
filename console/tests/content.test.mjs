import assert from "node:assert/strict"
import { test } from "node:test"
import { listen } from "../../sdk/scenarios/tests/proxy.mjs"
import { inspect, panel, press, range, sees, setUp, shows, TEXT_TYPE, until } from "./support.mjs"

const contents = (page) => page.locator(".messages .content")
const heading = (page) => page.locator(".tools h2")
const chunks = (...all) => all.map((chunk) => ({ type: "chunk", chunk }))

/** The left edges at which these texts are drawn. */
const leftEdges = (page, texts) =>
  panel(page, "Content").evaluate((root, texts) => {
    const walker = document.createTreeWalker(root, NodeFilter.SHOW_TEXT)
    const nodes = []
    while (walker.nextNode()) nodes.push(walker.currentNode)
    return texts.map((text) => {
      const [node, range] = [nodes.find((it) => it.data.includes(text)), new Range()]
      range.setStart(node, node.data.indexOf(text))
      range.setEnd(node, node.data.indexOf(text) + text.length)
      return range.getBoundingClientRect().left
    })
  }, texts)

test("text keeps its order, its character set and its lines", async (t) => {
  const { page, open, send, server } = await setUp(t)
  const values = ["אבג", "111", "דהו", "222"]
  await send("PUT", "/demo/json", '{"a":["אבג",111,"דהו",222]}')
  await send("PUT", "/demo/csv", values.join(), TEXT_TYPE)
  for (const id of ["json", "csv"]) {
    await open(`/demo/${id}`)
    await sees(panel(page, "Content"), "222")
    const edges = await leftEdges(page, values)
    assert.deepEqual(
      edges,
      edges.toSorted((a, b) => a - b),
      id,
    )
  }

  const persian = "می\u200cخواهم"
  await send("POST", "/demo/csv", ` 3 ${persian}`, TEXT_TYPE)
  await shows(page.locator(".messages bdi").last(), persian)

  await send("POST", "/demo/json", String.raw`["Z\u00FCrich","Zürich","Z\\u00fcrich","Bern"]`)
  await open("/demo/json?filter=zürich")
  await shows(contents(page), String.raw`"Z\u00FCrich"`, '"Zürich"')

  const latin1 = { "content-type": "text/plain; charset=ISO-8859-1" }
  await send("PUT", "/demo/menu", Buffer.from("café", "latin1"), latin1)
  await open("/demo/menu")
  await shows(page.locator(".messages pre"), "café")
  await page.getByLabel("Message", { exact: true }).fill("Käse")
  await press(page, "Append")
  await sees(page.getByRole("alert"), "cannot write iso-8859-1, only UTF-8")
  const stored = await (await fetch(`${server.url}/demo/menu`)).arrayBuffer()
  assert.deepEqual(Buffer.from(stored), Buffer.from("café", "latin1"))

  const text = (charset) => ({ "content-type": `application/x-log; charset=${charset}` })
  const littleEndian = Buffer.from("\ufeffcafé", "utf16le")
  for (const [index, bytes] of [littleEndian, Buffer.from(littleEndian).swap16()].entries()) {
    await send("PUT", `/demo/order-${index}`, bytes, text("utf-16"))
    await open(`/demo/order-${index}`)
    await shows(page.locator(".messages pre"), "café")
  }
  await send("PUT", "/demo/wide", "", text("utf-32"))
  await open("/demo/wide")
  await sees(page, "This browser does not know utf-32")
  await page.getByLabel("Message", { exact: true }).fill("a")
  await press(page, "Append")
  await sees(page.getByRole("alert"), "cannot write utf-32")

  const log = range(9000, (no) => `\x1b[1;32mstep\x1b[0m ${no}: compiled, no warnings\n`).join("")
  await send("PUT", "/demo/log", `${log}failed\u202e`, TEXT_TYPE)
  await open("/demo/log")
  await sees(panel(page, "Content"), "step 0: compiled")
  await sees(panel(page, "Content"), "failed⟨U+202E⟩")
  await page.getByPlaceholder("Filter").fill("step 4500:")
  await shows(contents(page), "step 4500: compiled, no warnings")
})

test("a character that messages share is shown whole, with the message in which it ends", async (t) => {
  const { page, open, send } = await setUp(t)
  const bytes = Buffer.from("a🐄b日")
  const append = (start, end) => send("POST", "/demo/log", bytes.subarray(start, end), TEXT_TYPE)
  const text = page.locator(".messages pre")
  await send("PUT", "/demo/log", bytes.subarray(0, 2), TEXT_TYPE)
  await open("/demo/log")
  await shows(text, "a")
  await append(2, 3)
  await append(3, 7)
  await shows(text, "a🐄b")
  await append(7)
  await shows(text, "a🐄b日")
  await open("/demo/log?offset=3")
  await shows(text, "🐄b日")
  await open("/demo/log?filter=🐄")
  await shows(contents(page), "🐄b")

  await send("PUT", "/demo/long", "日".repeat(100_000), TEXT_TYPE)
  await open("/demo/long")
  await sees(page, "of this message are left out")
  for (const part of await text.allTextContents()) assert.match(part, /^日+$/)
})

test("answers and chats are joined live, with tool calls and their state", async (t) => {
  const { page, open, send } = await setUp(t)
  const tokens = (...texts) => texts.map((text) => ({ type: "token", text }))
  await send("PUT", "/demo/answer", [
    { type: "start" },
    ...tokens(...range(300, () => "a"), "\ud83d"),
  ])
  await open("/demo/answer")
  await shows(heading(page), "Answer is running")
  await send("POST", "/demo/answer", [...tokens("\ude42"), { type: "end", reason: "stopped" }])
  await shows(page.locator(".prose"), `${"a".repeat(300)}🙂`)
  await shows(heading(page), "Answer was stopped")
  await page.getByLabel("JSON", { exact: true }).check()
  await until(() => page.url().endsWith("?as=json"))
  await page.reload()
  await shows(contents(page).last(), '{"type":"end","reason":"stopped"}')

  const question = (id, text) => ({ id, role: "user", parts: [{ type: "text", text }] })
  await send("PUT", "/demo/answer-7.a", [
    { type: "start", messages: [question("q", "Where is my parcel?")] },
    ...chunks(
      { type: "start", messageId: "m" },
      { type: "text-delta", id: "t", delta: "I " },
      { type: "tool-input-start", toolCallId: "c", toolName: "track" },
      { type: "text-delta", id: "t", delta: "look." },
      { type: "tool-input-available", toolCallId: "c", toolName: "track", input: { id: 4 } },
    ),
    { type: "end", reason: "complete" },
  ])
  await send("PUT", "/demo/chat-7", { answer: "a", request: "q/" })
  await open("/demo/chat-7")
  await shows(page.locator(".prose"), "Where is my parcel?", "I look.")
  await shows(page.locator(".part .role"), "Tool track has no result")
  const result = { toolCallId: "c", state: "output-available", output: "Bern" }
  await send("POST", "/demo/chat-7", {
    answer: "a",
    changes: [{ type: "result", id: "m", result }],
  })
  await shows(page.locator(".part dd"), '{"id":4}', "Bern")
  await inspect(page, "chat")

  await send("PUT", "/demo/answer-7.b", [
    { type: "start", messages: [question("r", "And now?"), 7, { parts: [null, { type: {} }] }] },
    ...chunks({ type: "error", errorText: "Overloaded" }),
    { type: "end", reason: "complete" },
  ])
  await send("POST", "/demo/chat-7", { answer: "expired", request: "e/" })
  await shows(heading(page), "Answer does not exist")
  await send("POST", "/demo/chat-7", { answer: "b", request: "r/" })
  await shows(page.locator(".prose"), "And now?", "Overloaded")
  await shows(heading(page), "Answer has failed")

  await page.getByRole("button", { name: "Delete…" }).click()
  await page.getByRole("dialog").getByRole("link", { name: "answer-7.*" }).click()
  await until(() => page.url().endsWith("/demo?prefix=answer-7."))
  await page.getByRole("link", { name: "answer-7.b" }).waitFor()
})

test("keys show their ids, and a failing webhook its response", async (t) => {
  const { page, open, send } = await setUp(t)
  const create = () => send("POST", "/-/keys", { label: "backend", scopes: ["demo:read"] })
  const ids = [await create(), await create()].map((it) => it.json().key_id)
  await open("/-/keys")
  await shows(page.locator(".key-id"), ...ids.sort())

  const url = await listen(t, (_, response) => response.writeHead(400).end("<b>unknown key"))
  const webhook = { url }
  const path = "/-/subscriptions/demo/hook"
  await send("PUT", path, { type: "webhook", pattern: "*", webhook })
  await send("PUT", "/demo/job", "1")
  await open(path)
  await sees(panel(page, "Progress"), "<b>unknown key")
  const patched = page.waitForResponse((it) => it.request().method() === "PATCH")
  await press(page, "Retry now")
  const response = await patched
  assert.deepEqual(
    [response.status(), response.request().postDataJSON()],
    [200, { retry_now: true }],
  )
})
