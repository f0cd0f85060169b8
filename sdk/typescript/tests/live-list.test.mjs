// The code of the guide for live lists.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { readFileSync } from "node:fs"
import { test } from "node:test"
import { createElement, StrictMode } from "react"
import "./hook-support.mjs"
import { setUp, until } from "./support.mjs"

const { flushSync } = await import("react-dom")
const { createRoot } = await import("react-dom/client")
const { server, client } = await setUp()

const guide = readFileSync(new URL("../../../docs/guides/lists.md", import.meta.url), "utf8")
const blocks = [...guide.matchAll(/^```js\n(.*?)^```$/gms)].map(([, block]) => block)
const code = blocks.join("").replace('"react"', JSON.stringify(import.meta.resolve("react")))
const { contract, liveList, useLiveList } = await import(
  `data:text/javascript,${encodeURIComponent(code)}`
)
const [, ADAS] = /`liveList\(bucket, "(.*?)"/.exec(guide)

/** A bucket in which only the lease is open and waits for Ada. */
async function newBucket() {
  const bucket = await client.bucket(`b-${randomUUID()}`).create()
  const contracts = bucket.states(contract, { create: true })
  const edit = (title, event) => contracts(`contract-${title}`).update(() => [{ title, ...event }])
  await edit("lease", { status: "open", reviewer: "ada" })
  await edit("loan", { status: "open", reviewer: "bob" })
  await edit("sale", { status: "signed", reviewer: "ada" })
  return { bucket, edit }
}

const titlesOf = (rows) =>
  rows
    .map(({ attrs }) => attrs.title)
    .sort()
    .join()

test("a list has the streams that meet both conditions, also after a crash", async (t) => {
  const { bucket, edit } = await newBucket()
  const list = liveList(bucket, ADAS, t.signal)
  t.after(() => list.return())
  const next = async () => titlesOf((await list.next()).value)
  const shows = (titles) => until(async () => (await next()) === titles)
  assert.equal(await next(), "lease")
  await edit("loan", { reviewer: "ada" })
  await shows("lease,loan")
  await edit("lease", { status: "signed" })
  await shows("loan")
  await server.crash()
  await edit("sale", { status: "open" })
  await bucket.stream("contract-loan").delete()
  await shows("sale")
})

function List({ bucket, attr, renders }) {
  const { rows, error } = useLiveList(bucket, attr)
  renders.push(error?.code ?? (rows ? titlesOf(rows) : "loading"))
  return renders.at(-1)
}

test("the hook never shows the rows of an earlier filter, and reports an error", async (t) => {
  const { bucket, edit } = await newBucket()
  const renders = []
  const container = document.createElement("div")
  const root = createRoot(container)
  t.after(() => root.unmount())
  function render(props) {
    renders.length = 0
    const list = createElement(List, { ...props, renders })
    flushSync(() => root.render(createElement(StrictMode, null, list)))
  }
  const shows = (text) => until(() => container.textContent === text)

  render({ bucket, attr: ADAS })
  await shows("lease")
  await edit("sale", { status: "open" })
  await shows("lease,sale")
  render({ bucket, attr: "inbox=open:bob" })
  await edit("lease", { note: "for Ada" })
  await shows("loan")
  assert.deepEqual([...new Set(renders)], ["loading", "loan"])
  render({ bucket: client.bucket("missing"), attr: ADAS })
  await shows("BUCKET_NOT_FOUND")
})
