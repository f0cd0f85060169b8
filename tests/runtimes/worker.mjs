// A Worker with its clients at module level. A request names an action and a stream.

import { env } from "cloudflare:workers"
import { Headwater } from "headwater-client"

const client = new Headwater(env.STREAM_URL)
const withToken = new Headwater(
  env.STREAM_URL,
  async () => {
    await (await fetch(`${env.STREAM_URL}/-/version`)).text()
    return "token"
  },
  { cacheToken: true },
)

const ACTIONS = {
  append: (path, messages) =>
    Promise.all(messages.map((message) => client.stream(path).append([message]))),

  async follow(path) {
    const all = []
    for await (const { messages } of client.stream(path).follow()) all.push(...messages)
    return all
  },

  head: async (path) => (await withToken.stream(path).head()).closed,

  verify() {
    const signature = `t=${Math.floor(Date.now() / 1000)},kid=unknown,ed25519=${"A".repeat(86)}`
    return client.verifyWebhook("{}", signature).catch(({ message }) => message)
  },
}

export default {
  async fetch(request) {
    const { action, path, messages } = await request.json()
    return Response.json(await ACTIONS[action](path, messages))
  },
}
