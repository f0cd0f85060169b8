/** The AI SDK sends the POST of a question itself, and takes any response for that of the route. */

import { ForeignResponse } from "../errors.js"
import { targetOf } from "../http/redirects.js"

/** What the route answers to a GET without an id, or if it has no GET. */
const REFUSALS_OF_GET = [400, 404, 405]

/** A `fetch` that fails if a redirect keeps a POST from the chat's route. */
export function withCheckedPost(own?: typeof fetch): typeof fetch {
  return async (api, init) => {
    const response = await (own ?? fetch)(api, init)
    if (init?.method !== "POST" || !response.redirected) return response
    if (!response.ok && !REFUSALS_OF_GET.includes(response.status)) return response
    const where = `(redirected to ${targetOf(response, new URL(response.url))})`
    if (!response.ok) throw new Error(`${await response.text()} ${where}`)
    const body = await response.json().catch(() => null)
    // The response to a GET has the chat, and its previous answer.
    if (body?.answer && !body.chat?.url) return new Response(JSON.stringify(body), response)
    throw new ForeignResponse(`is not that of ChatStore.respond ${where}`)
  }
}
