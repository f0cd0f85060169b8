// Runs the projection in the page, with `localStorage` as its database.

import { Headwater } from "headwater-client"
import { byId, element, showStatus } from "../dom"
import { advance, NEXT_STEPS, place, type Step } from "./orders"
import { emptyView, project, type Row, type View } from "./projection"

const LABELS = { paid: "Pay", shipped: "Ship", cancelled: "Cancel" }
const bucket = new Headwater(location.origin).bucket("demo")
const euros = (cents: number) => `€${(cents / 100).toFixed(2)}`

async function request(id: string, step: Step) {
  const length = step === "paid" ? 8 : 1
  const results = await Promise.all(Array.from({ length }, () => advance(bucket.stream(id), step)))
  byId("note").textContent =
    `${LABELS[step]}: stored ${results.filter(Boolean).length} of ${length}.`
}

function tableRow([id, { item, cents, status }]: [string, Row]) {
  const cells = [item, euros(cents), status].map((text) => element("td", {}, text))
  const button = (step: Step) =>
    element("button", { onclick: () => request(id, step) }, LABELS[step])
  return element("tr", {}, ...cells, element("td", {}, ...NEXT_STEPS[status].map(button)))
}

function saveAndShow(view: View) {
  localStorage.setItem("orders", JSON.stringify(view))
  const newestFirst = Object.entries(view.orders).sort(([a], [b]) => b.localeCompare(a))
  byId("orders").replaceChildren(...newestFirst.map(tableRow))
  byId("totals").textContent = `Orders: ${newestFirst.length} · Revenue: ${euros(view.revenue)}`
}

byId("place").onsubmit = async (event) => {
  event.preventDefault()
  const item = byId<HTMLInputElement>("item").value
  const cents = Math.round(byId<HTMLInputElement>("price").valueAsNumber * 100)
  byId<HTMLFormElement>("place").reset()
  await place(bucket.stream(`order-${Date.now()}-${crypto.randomUUID()}`), item, cents)
}

byId("rebuild").onclick = () => {
  localStorage.removeItem("orders")
  location.reload()
}

const view: View = JSON.parse(localStorage.getItem("orders") ?? "null") ?? emptyView()
saveAndShow(view)

await project(bucket, view, saveAndShow, showStatus)
