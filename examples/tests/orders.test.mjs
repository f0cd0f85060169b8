import assert from "node:assert/strict"
import { test } from "node:test"
import { screenshot, setUp, shows } from "./support.mjs"

async function place(page, item, price) {
  await page.getByLabel("Item").fill(item)
  await page.getByLabel("Price").fill(price)
  await page.getByRole("button", { name: "Place order" }).click()
}

const press = (page, item, name) =>
  page.getByRole("row", { name: item }).getByRole("button", { name }).click()

test("one of eight payments is stored through kill -9; a stale page cannot cancel", async (t) => {
  const { server, open } = await setUp(t)
  const [page, stale] = [await open("orders/"), await open("orders/")]
  await place(page, "<b>Lamp</b>", "19.99")
  for (const each of [page, stale]) await shows(each, "td:first-child", "<b>Lamp</b>")
  await server.crash(async () => {
    await stale.context().setOffline(true)
    await press(page, "Lamp", "Pay")
    await press(stale, "Lamp", "Cancel")
  })
  await shows(page, "#note", "Pay: stored 1 of 8.")
  await stale.context().setOffline(false)
  await shows(stale, "#note", "Cancel: stored 0 of 1.")
  for (const each of [page, stale]) await shows(each, "#totals", "Orders: 1 · Revenue: €19.99")
})

test("a restarted projection reads only new events, and equals a rebuilt one", async (t) => {
  const { server, open } = await setUp(t)
  const [shop, office] = [await open("orders/"), await open("orders/")]
  for (const item of ["Lamp", "Chair", "Desk"]) await place(shop, item, "40")
  // Each new order replaces all rows, so a click in that moment would miss its button.
  await shows(shop, "#totals", "Orders: 3 · Revenue: €0.00")
  await press(shop, "Lamp", "Pay")
  await shows(office, "#totals", "Orders: 3 · Revenue: €40.00")
  await office.close()
  await press(shop, "Lamp", "Ship")
  await server.crash(() => press(shop, "Chair", "Pay"))
  const isCurrent = async (page) => {
    await shows(page, "td:nth-child(3)", "placed", "paid", "shipped")
    await shows(page, "#totals", "Orders: 3 · Revenue: €80.00")
  }
  await isCurrent(shop)

  const fromStart = []
  office.context().on("request", (request) => {
    if (!request.url().includes("/-/read/") || request.url().includes("live=")) return
    const positions = Object.values(request.postDataJSON().streams)
    fromStart.push(...positions.map(({ offset }) => offset === "-1"))
  })
  const restarted = await open("orders/", office.context())
  await isCurrent(restarted)
  assert.deepEqual(fromStart.splice(0), [false, false])
  await Promise.all([restarted.waitForEvent("load"), restarted.locator("#rebuild").click()])
  await isCurrent(restarted)
  assert.deepEqual(fromStart, [true, true, true])
  await screenshot(restarted, "orders")
})

test("a restarted projection replaces a re-created order, and drops a deleted one", async (t) => {
  const { open, bucket } = await setUp(t)
  const order = await bucket.stream("order-1").create()
  await order.append([{ type: "placed", item: "Lamp", cents: 100 }, { type: "paid" }])
  const office = await open("orders/")
  await shows(office, "#totals", "Orders: 1 · Revenue: €1.00")
  await office.close()
  await order.delete()
  await order.create()
  await order.append([{ type: "placed", item: "Desk", cents: 200 }, { type: "paid" }])
  const restarted = await open("orders/", office.context())
  await shows(restarted, "#totals", "Orders: 1 · Revenue: €2.00")
  await order.delete()
  await shows(restarted, "#totals", "Orders: 0 · Revenue: €0.00")
})
