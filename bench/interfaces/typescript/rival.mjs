// The official client. It writes through its producer, and follows with SSE.

import { DurableStream, IdempotentProducer, stream } from "@durable-streams/client"

/** @import { StreamResponse } from "@durable-streams/client" */
/** @import { Message, Side } from "./worker.mjs" */

/** @type {(origin: string, bucket: string) => Side} */
export const connect = (origin, bucket) => ({
  open(name) {
    const url = `${origin}/${bucket}/${name}`
    const contentType = "application/json"
    const handle = new DurableStream({ url, contentType })
    return {
      create: () => handle.create({ contentType }),
      append: (message) => handle.append(JSON.stringify(message)),
      async write(messages) {
        const producer = new IdempotentProducer(handle, "writer")
        for (const message of messages) producer.append(JSON.stringify(message))
        await producer.flush()
      },
      async read(take) {
        /** @type {StreamResponse<Message>} */
        const response = await stream({ url, live: false })
        // Its `json()` overflows the stack above about 120,000 messages.
        take(JSON.parse(await response.text()))
      },
      async follow(take) {
        /** @type {StreamResponse<Message>} */
        const response = await stream({ url, live: "sse" })
        await new Promise((resolve) => {
          const unsubscribe = response.subscribeJson(({ items }) => {
            if (!take(items)) resolve(unsubscribe())
          })
        })
      },
    }
  },
})
