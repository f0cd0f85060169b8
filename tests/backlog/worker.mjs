// A worker of backlog.test.mjs. usage: worker.mjs URL SERVICE_URL

import { Headwater, RetryAfter } from "../../sdk/typescript/dist/index.js"

const [url, service] = process.argv.slice(2)
const stop = new AbortController()
process.once("SIGTERM", () => stop.abort())

async function handle({ id, messages }) {
  const body = JSON.stringify(messages)
  const response = await fetch(`${service}/${id}`, { method: "POST", body })
  const text = await response.text()
  if (response.status === 429) throw new RetryAfter(Number(text))
  if (!response.ok) throw new Error(text)
}

const pool = new Headwater(url).bucket("demo").subscription("jobs")
await pool.work(handle, { concurrency: 10, signal: stop.signal, onError() {} })
