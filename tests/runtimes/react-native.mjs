// Gives Node the globals of React Native: `node --import ./react-native.mjs`. `fetch` and
// `AbortController` come from the same libraries as there. The engine is not Hermes.

import { request } from "node:http"
import { buffer } from "node:stream/consumers"
import { AbortController, AbortSignal } from "abort-controller"

/** The part that `whatwg-fetch` uses. It reports a response when that is complete. */
class XMLHttpRequest {
  responseType = ""
  #request

  open(method, url) {
    if (url.includes("live=sse")) {
      console.error(`this response would never be complete: ${url}`)
      process.exit(1)
    }
    this.responseURL = url
    this.#request = request(url, { method })
  }

  setRequestHeader(name, value) {
    this.#request.setHeader(name, value)
  }

  send(body) {
    const fail = () => this.onerror()
    this.#request.on("error", fail).on("response", (response) => {
      if (response.statusCode >= 300 && response.headers.location)
        return this.#follow(response, body)
      const headers = Object.entries(response.headers).map((pair) => pair.join(": "))
      this.getAllResponseHeaders = () => headers.join("\r\n")
      this.status = response.statusCode
      buffer(response).then((bytes) => {
        this.response = Object.assign(new Blob(), { bytes })
        this.onload()
      }, fail)
    })
    this.#request.end(body && new Uint8Array(body))
  }

  /** It follows each redirect, whatever the option `redirect` of `fetch` says. */
  #follow(response, body) {
    const previous = this.#request
    const keepsMethod = response.resume().statusCode >= 307
    const target = new URL(response.headers.location, this.responseURL)
    this.open(keepsMethod ? previous.method : "GET", target.href)
    for (const header of Object.entries(previous.getHeaders())) this.setRequestHeader(...header)
    this.send(keepsMethod ? body : undefined)
  }

  abort() {
    this.onabort()
    this.#request.destroy()
  }
}

class Blob {}

class FileReader {
  readAsArrayBuffer({ bytes }) {
    this.result = new Uint8Array(bytes).buffer
    this.onload()
  }

  readAsText({ bytes }) {
    this.result = bytes.toString()
    this.onload()
  }
}

const LACKING = ["DOMException", "ReadableStream", "structuredClone", "crypto"]
const REPLACED = ["fetch", "FormData", "Headers", "Request", "Response"]
const getRandomValues = crypto.getRandomValues.bind(crypto)
for (const name of [...LACKING, ...REPLACED]) delete globalThis[name]
Object.assign(globalThis, { AbortController, AbortSignal, Blob, FileReader, XMLHttpRequest })
Object.defineProperty(globalThis, "navigator", { value: { product: "ReactNative" } })
await import("whatwg-fetch")

// The application's polyfills are this one, and Node's `URL` and `TextDecoder`.
globalThis.crypto = { getRandomValues }
