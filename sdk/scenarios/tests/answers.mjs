import assert from "node:assert/strict"
import { sleep, until } from "./context.mjs"
import { afterServer, drop, refuse } from "./proxy.mjs"

const shown = (events) => events.map((event) => event.text ?? event.reason ?? event.type).join()

/** An answer whose model is silent after one token. */
async function silentAnswer({ client, stream, stored }, options) {
  const [call, path] = [await client(options), await stream()]
  const answer = call("answer", { path, tokens: ["a"], silent: true })
  await until(async () => (await stored(path)).length === 2)
  return { call, path, answer }
}

export default {
  async "an answer is complete through lost responses"({ client, proxy, stream, stored }) {
    const [call, path] = [await client(), await stream()]
    let posts = 0
    proxy.rule = ({ line }) => (/^POST/.test(line) && posts++ % 2 === 0 ? afterServer(drop) : null)
    assert.equal(await call("answer", { path, tokens: ["a", "b"] }), "complete")
    assert.equal(shown(await stored(path)), "start,a,b,complete")
  },

  async "a stop by another client ends an answer whose model is silent"(context) {
    const { path, answer } = await silentAnswer(context)
    await (await context.client())("stop_answer", { path })
    assert.equal(await answer, "stopped")
    assert.equal(shown(await context.stored(path)), "start,a,stopped")
  },

  async "cancelling ends an answer whose model is silent"(context) {
    const { path, answer } = await silentAnswer(context)
    await answer.cancel()
    await until(async () => shown(await context.stored(path)) === "start,a,stopped")
  },

  async "an answer that is cancelled during an outage returns, and gets its end later"(context) {
    const { proxy, stored } = context
    const { path, answer } = await silentAnswer(context, { retry_for_ms: 3_600_000 })
    const { rule } = proxy
    proxy.always(/./, refuse(502))
    await answer.cancel()
    await sleep(2500)
    proxy.rule = rule
    await until(async () => shown(await stored(path)) === "start,a,stopped")
  },

  async "a second writer of an answer is refused"(context) {
    const { call, path } = await silentAnswer(context)
    await assert.rejects(call("answer", { path, tokens: ["b"] }), { code: "OFFSET_MISMATCH" })
  },
}
