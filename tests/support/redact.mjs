// Redacts a text in a JSON stream through the route, since the packages have no method for that.

import assert from "node:assert/strict"

export const SECRET = "hunter2-4111"
export const MASKED = "x".repeat(SECRET.length)

/** The ranges at which single messages of the stream at `url` have `text`. */
async function rangesOf(url, text, headers) {
  const ranges = []
  for (let offset = "oldest"; ; ) {
    const response = await fetch(`${url}?offset=${offset}`, { headers })
    const page = Buffer.from(await response.arrayBuffer())
    assert.ok(response.ok, `${page}`)
    offset = response.headers.get("stream-next-offset")
    // A page has the stored bytes behind its "[", and a "]" in place of their last comma.
    const origin = Number(offset) - page.length
    for (let at = page.indexOf(text); at >= 0; at = page.indexOf(text, at + 1)) {
      ranges.push({ offset: origin + at, length: Buffer.byteLength(text) })
    }
    if (response.headers.has("stream-up-to-date")) return ranges
  }
}

/** Returns how often the stream had the text. `token` needs `*:admin` on a server with `--auth`. */
export async function redact(url, { text = SECRET, token } = {}) {
  const headers = token ? { authorization: `Bearer ${token}` } : {}
  const ranges = await rangesOf(url, text, headers)
  if (ranges.length === 0) return 0
  const response = await fetch(`${url}/redactions`, {
    method: "POST",
    headers: { ...headers, "content-type": "application/json" },
    body: JSON.stringify({ ranges }),
  })
  assert.equal(response.status, 200, await response.text())
  return ranges.length
}

/** Redacts a bucket's streams with this prefix, and returns the ids of those that had the text. */
export async function redactAll(bucketUrl, { prefix = "", ...options } = {}) {
  const headers = options.token ? { authorization: `Bearer ${options.token}` } : {}
  const listing = await fetch(`${bucketUrl}/streams?prefix=${prefix}`, { headers })
  const found = []
  for (const { stream_id: id } of (await listing.json()).streams) {
    if (await redact(`${bucketUrl}/${id}`, options)) found.push(id)
  }
  return found
}
