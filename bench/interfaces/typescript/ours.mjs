// The TypeScript package of some version, at its defaults.

/** @import { Message, Side } from "./worker.mjs" */

/** A writer refuses more than 32 MiB in its queue. */
const MESSAGES_A_FLUSH = 100_000

/** @type {(url: string, bucket: string, entry: string) => Promise<Side>} */
export async function connect(url, bucket, entry) {
  /** @type {typeof import("../../../sdk/typescript/dist/index.js")} */
  const { Headwater } = await import(entry)
  const streams = new Headwater(url).bucket(bucket)
  return {
    open(name) {
      /** @type {import("../../../sdk/typescript/dist/index.js").Stream<Message>} */
      const stream = streams.stream(name)
      return {
        create: () => stream.create(),
        append: (message) => stream.append([message]),
        async write(messages) {
          const writer = stream.writer()
          for (let n = 0; n < messages.length; n++) {
            writer.append(messages[n])
            if ((n + 1) % MESSAGES_A_FLUSH === 0) await writer.flush()
          }
          await writer.flush()
        },
        async read(take) {
          for await (const { messages } of stream.read()) take(messages)
        },
        async follow(take) {
          for await (const { messages } of stream.follow()) if (!take(messages)) break
        },
        async loadState() {
          /** @type {(sum: number, event: Message) => number} */
          const fold = (sum, { id }) => sum + id
          const handle = stream.state({ name: "sum", version: 1, initial: 0, fold })
          await handle.load()
          return (event) => handle.update(() => [event])
        },
        async bootstrap(take) {
          for await (const { snapshot, messages } of stream.bootstrap()) {
            if (snapshot) take([JSON.parse(new TextDecoder().decode(snapshot))])
            take(messages)
          }
        },
      }
    },
  }
}
