// A reverse proxy that records requests and injects faults, for all JavaScript tests.
// The tests of released packages import this file too, so keep what it exports.

import { once } from "node:events"
import { createServer, request } from "node:http"
import { buffer } from "node:stream/consumers"
import { setTimeout as sleep } from "node:timers/promises"

/** A fault gets the response to the client, and `forward`, which returns the server's. */
export const refuse =
  (status, headers = {}) =>
  ({ response }) =>
    response.writeHead(status, { "content-type": "text/html", ...headers }).end("<h1>Sorry</h1>")

/** The server gets the request, and `fault` replaces its response. */
export const afterServer = (fault) => async (exchange) => {
  const upstream = await exchange.forward()
  upstream.destroy()
  await fault(exchange)
}

export const drop = ({ response }) => response.destroy()
export const hang = () => {}

/** The options of a client that meets `fault`. Only a missing response needs a short timeout. */
export const optionsFor = (fault) => (fault === hang ? { timeout_ms: 3000 } : {})

/** Ends the response after so many bytes. Without a length, it looks complete to the client. */
export const cutAfter =
  (bytes) =>
  async ({ response, forward }) => {
    const upstream = await forward()
    const { "content-length": _, "transfer-encoding": __, ...headers } = upstream.headers
    response.useChunkedEncodingByDefault = false
    response.writeHead(upstream.statusCode, { ...headers, connection: "close" })
    let rest = bytes
    for await (const chunk of upstream) {
      response.write(chunk.subarray(0, rest))
      rest -= chunk.length
      if (rest <= 0) break
    }
    response.end()
  }

/** Breaks the connection after so many bytes of the body. `prepare` gets the headers before. */
export const breakAfter =
  (bytes, prepare = () => {}) =>
  async ({ response, forward }) => {
    const upstream = await forward()
    const body = await buffer(upstream)
    await prepare(upstream.headers)
    response.writeHead(upstream.statusCode, upstream.headers)
    response.write(body.subarray(0, bytes), () => response.socket?.end())
  }

/** Passes the body through `transform`, a generator that gets its chunks. */
export const through =
  (transform) =>
  async ({ response, forward }) => {
    const upstream = await forward()
    response.writeHead(upstream.statusCode, upstream.headers).flushHeaders()
    for await (const chunk of transform(upstream)) response.write(chunk)
    response.end()
  }

/** Sends nothing until the server's response has ended. */
export async function buffered({ response, forward }) {
  const upstream = await forward()
  const body = await buffer(upstream)
  response.writeHead(upstream.statusCode, upstream.headers).end(body)
}

export async function pass({ response, forward }) {
  const upstream = await forward()
  response.writeHead(upstream.statusCode, upstream.headers).flushHeaders()
  upstream.on("error", () => response.destroy()).pipe(response)
}

export const delayed = (ms) => async (exchange) => {
  await sleep(ms)
  await pass(exchange)
}

/** Delays the request and each part of the response by half of a round trip. */
export const distant =
  (roundTripMs) =>
  async ({ response, forward }) => {
    const later = (action) => setTimeout(action, roundTripMs / 2)
    await sleep(roundTripMs / 2)
    const upstream = await forward()
    later(() => response.writeHead(upstream.statusCode, upstream.headers).flushHeaders())
    upstream.on("data", (chunk) => later(() => response.write(chunk)))
    upstream.on("end", () => later(() => response.end()))
    upstream.on("error", () => later(() => response.destroy()))
  }

/** Holds a request until `condition` is true, without a limit. The wait keeps no process alive. */
export const heldUntil = (condition) => async (exchange) => {
  while (!(await condition())) await sleep(20, undefined, { ref: false })
  await pass(exchange)
}

/** For `inject` and `always`. */
export const ANY_REQUEST = /./

export async function listen(t, handler) {
  // Closing an idle connection could break a request that a client has just sent on it.
  const listener = createServer({ keepAliveTimeout: 0 }, handler)
  listener.listen({ port: 0, host: "127.0.0.1", backlog: 4096 })
  await once(listener, "listening")
  t.after(() => listener.close().closeAllConnections())
  return `http://127.0.0.1:${listener.address().port}`
}

export async function openProxy(t, target) {
  const proxy = {
    /** Each has `method`, `url`, `line`, `headers`, `socket`, `time`, `isOpen` and the promise `body`. */
    requests: [],
    /** Returns the fault for a request, or nothing. */
    rule: () => undefined,
    /** The fault while the server cannot be reached. */
    whenDown: refuse(502),
    matching: (pattern) => proxy.requests.filter(({ line }) => pattern.test(line)),
    /** Applies each fault to one request whose method and URL match. Returns those not used yet. */
    inject(pattern, ...faults) {
      const { rule } = proxy
      proxy.rule = (seen) => (pattern.test(seen.line) && faults.shift()) || rule(seen)
      return faults
    },
    always(pattern, fault) {
      const { rule } = proxy
      proxy.rule = (seen) => (pattern.test(seen.line) ? fault : rule(seen))
    },
    /** Breaks all open responses. */
    disconnect() {
      for (const { isOpen, response } of proxy.requests) if (isOpen) response.destroy()
    },
  }
  proxy.url = await listen(t, async (incoming, response) => {
    const { method, url, headers, socket } = incoming
    const line = `${method} ${url}`
    const seen = { method, url, line, headers, socket, time: Date.now(), isOpen: true, response }
    seen.body = buffer(incoming)
    seen.body.catch(() => {})
    proxy.requests.push(seen)
    response.on("close", () => Object.assign(seen, { isOpen: false }))
    async function forward(path = url, as = method) {
      const plain = { ...headers, "accept-encoding": "identity" }
      const body = await seen.body
      const outgoing = request(target + path, { method: as, headers: plain })
      outgoing.on("error", () => {})
      response.on("close", () => outgoing.destroy())
      return (await once(outgoing.end(body), "response"))[0]
    }
    try {
      await (proxy.rule(seen) ?? pass)({ response, forward })
    } catch {
      if (response.headersSent) response.destroy()
      else proxy.whenDown({ response })
    }
  })
  return proxy
}
