// `fetch` and JSON, without retries, producers or any check but that of the status.

/** @import { Side } from "./worker.mjs" */

/** @type {(method: string, url: string, value?: unknown) => Promise<Response>} */
async function request(method, url, value) {
  const headers = method === "GET" ? undefined : { "Content-Type": "application/json" }
  const response = await fetch(url, { method, headers, body: JSON.stringify(value) })
  if (!response.ok) throw new Error(`${method} ${url}: ${response.status}`)
  return response
}

/** @type {(method: string, url: string, value?: unknown) => Promise<any>} */
async function call(method, url, value) {
  const text = await (await request(method, url, value)).text()
  return text && JSON.parse(text)
}

/** @type {(origin: string, bucket: string) => Side} */
export const connect = (origin, bucket) => ({
  scatter(names, messages) {
    const appends = messages.map((message, n) => ({ stream: names[n], messages: [message] }))
    return call("POST", `${origin}/-/append/${bucket}`, { appends })
  },
  open(name) {
    const url = `${origin}/${bucket}/${name}`
    return {
      create: () => call("PUT", url),
      append: (message) => call("POST", url, message),
      async write(messages, batch) {
        for (let n = 0; n < messages.length; n += batch) {
          await call("POST", url, messages.slice(n, n + batch))
        }
      },
      read: async (take) => take(await call("GET", url)),
      async bootstrap(take, offset) {
        take([await call("GET", `${url}/snapshot/${offset}`)])
        take(await call("GET", `${url}?offset=${offset}`))
      },
      async follow(take) {
        const { body } = await request("GET", `${url}?offset=-1&live=sse`)
        const decoder = new TextDecoder()
        let rest = ""
        for await (const chunk of body ?? []) {
          const lines = (rest + decoder.decode(chunk, { stream: true })).split("\n")
          rest = lines.pop() ?? ""
          for (const line of lines) {
            if (line.startsWith("data:[") && !take(JSON.parse(line.slice("data:".length)))) return
          }
        }
      },
    }
  },
})
