import { Headwater } from "headwater-client"
import { newPath } from "./support.mjs"

export const SUM = { name: "sum", version: 1, initial: 0, fold: (sum, amount) => sum + amount }

/** Its fold changes its argument. */
export const LIST = {
  name: "list",
  version: 1,
  initial: [],
  fold(items, item) {
    if (item === "poison") throw new Error("cannot fold")
    items.push(item)
    return items
  },
}

/** One command with a new handle. Returns the stored events. */
export async function command(stream, definition, decide, options) {
  return (await stream.state(definition).update(decide, options)).events
}

/**
 * A new stream, through two clients. `network` lists the requests of `stream`, such as
 * `GET bootstrap` or `POST`, and has them handled by `intercept`. `other` is not affected.
 */
export async function openStream(server, { surface, contentType, retryForMs } = {}) {
  const path = newPath(surface)
  const network = { requests: [], intercept: (_request, send) => send() }
  const observed = async (url, init) => {
    const resource = /\/(bootstrap|snapshot|info|producers|read)\b/.exec(url.pathname)?.[1] ?? ""
    const request = `${init.method ?? "GET"} ${resource}`.trim()
    network.requests.push(request)
    return network.intercept(request, () => fetch(url, init))
  }
  // With a token, a client with its own `fetch` is one identity.
  const client = new Headwater(server.url, "token", { fetch: observed, retryForMs })
  const stream = client.stream(path, { contentType })
  const other = await new Headwater(server.url).stream(path, { contentType }).create()
  return { stream, other, network }
}

/** Lets the server store the next append, and loses the answer when `meanwhile` has ended. */
export function loseNextAnswer(network, meanwhile) {
  const { intercept } = network
  network.intercept = async (request, send) => {
    if (request !== "POST") return send()
    network.intercept = intercept
    await send()
    await meanwhile()
    throw new TypeError("fetch failed")
  }
}

export function answerWith(network, wanted, status) {
  network.intercept = (request, send) =>
    request === wanted ? new Response("", { status }) : send()
}

export function hideHeader(network, name) {
  network.intercept = async (_request, send) => {
    const received = await send()
    const response = new Response(received.body, received)
    response.headers.delete(name)
    return response
  }
}

export async function recreate(stream, events) {
  await stream.delete()
  await stream.create()
  await stream.append(events)
}
