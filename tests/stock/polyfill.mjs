// A reader on event-source-polyfill, which reads all by SSE and reconnects by itself.
// test_stock.py describes its output.

import polyfill from "event-source-polyfill"

const { EventSourcePolyfill } = polyfill
const stream = process.argv[2]
let offset = "-1"

function open() {
  const source = new EventSourcePolyfill(`${stream}?live=sse&offset=${offset}`)
  source.addEventListener("data", (event) => {
    offset = event.lastEventId
    console.log(`messages ${event.data}`)
  })
  source.addEventListener("control", (event) => {
    if (JSON.parse(event.data).streamClosed) source.close()
  })
  // Like a browser, the polyfill gives up after an HTTP error, such as a proxy's 502.
  // A retry makes no sense after a refusal, such as 410.
  source.addEventListener("error", ({ status }) => {
    if (status >= 400 && status < 500 && status !== 408 && status !== 429) {
      console.error(`the status is ${status}`)
      process.exit(1)
    }
    if (source.readyState === EventSourcePolyfill.CLOSED) setTimeout(open, 200)
  })
}

open()
