// Lists the user's jobs, and shows the log of the one in the address.

import { Headwater } from "headwater-client"
import { byId, element, showError } from "../dom"
import type { Job } from "./backend"
import { showLog } from "./viewer"

const LIST_EVERY_MS = 2000

const selected = new URLSearchParams(location.search).get("job")

async function fetchJson<T>(path: string): Promise<T> {
  const response = await fetch(path)
  if (!response.ok) throw new Error(`The backend has answered ${response.status}.`)
  return response.json()
}

function row({ id, name, status }: Job): HTMLElement {
  const link = { href: `?job=${id}`, ariaCurrent: String(id === selected) }
  const label = element("small", { className: status.replace(" ", "-") }, status)
  return element("a", link, element("span", {}, name), label)
}

async function listJobs(shown = ""): Promise<void> {
  const jobs = await fetchJson<Job[]>("/jobs").catch(showError)
  const listed = jobs ? JSON.stringify(jobs) : shown
  // New rows would take the focus from the old ones.
  if (jobs && listed !== shown) byId("jobs").replaceChildren(...jobs.map(row))
  setTimeout(listJobs, LIST_EVERY_MS, listed)
}

listJobs()
if (selected) {
  const job = `/jobs/${encodeURIComponent(selected)}`
  const link = () => fetchJson<{ server: string; path: string; token: string }>(`${job}/link`)
  const { server, path } = await link()
  // The client asks for a new link when the last one has expired.
  const headwater = new Headwater(server, async () => (await link()).token, { cacheToken: true })
  byId<HTMLAnchorElement>("download").href = `${job}/download`
  showLog(headwater.stream(path, { contentType: "application/octet-stream" }))
}
