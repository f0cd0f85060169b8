// Looking at a chat stores no change, with both majors of the AI SDK and under Strict Mode.

import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { describe, test } from "node:test"
import { HeadwaterChatTransport } from "headwater-client/ai"
import { line, message, openEcho } from "./chat-echo.mjs"
import { mountChat, USE_CHAT } from "./chat-react.mjs"
import { setUp, until } from "./support.mjs"

const { server } = await setUp()
const TWO_TURNS = "1,re 1,2,re 2"

function pending() {
  let resolve
  const promise = new Promise((given) => {
    resolve = given
  })
  return Object.assign(promise, { resolve })
}

for (const [major, useChat] of Object.entries(USE_CHAT)) {
  /** The chat `route.id` has two turns. The page creates a transport in each render. */
  async function begin(t) {
    const route = await openEcho(t, server)
    await (await route.open({ sync: false })).ask("1", "2")
    function mount(options) {
      const transport = () => new HeadwaterChatTransport(route.transportOptions)
      const page = mountChat({ useChat, id: route.id, transport, ...options })
      t.after(() => page.unmount())
      page.shows = (id, expected) =>
        until(
          () => page.chat?.id === id && page.sync.isLoaded && line(page.chat.messages) === expected,
        )
      return page
    }
    /** The question follows all saves of the page. */
    async function assertUnchanged(page) {
      await page.shows(route.id, TWO_TURNS)
      await page.chat.sendMessage({ text: "3" })
      assert.deepEqual([route.prompts.at(-1), route.count("PATCH")], [`${TWO_TURNS},3`, 0])
    }
    return { route, mount, assertUnchanged, other: randomUUID() }
  }

  describe(`AI SDK ${major}`, { concurrency: 4 }, () => {
    test("a switch that waits for data, while the user types", async (t) => {
      const { route, mount, assertUnchanged, other } = await begin(t)
      const page = mount()
      await page.shows(route.id, TWO_TURNS)
      const title = pending()
      page.go(other, title)
      await until(() => page.rendering === other)
      const before = page.chat
      page.type("x")
      await until(() => page.chat !== before)
      title.resolve("Other")
      await page.shows(other, "")
      page.go(route.id)
      await assertUnchanged(page)
    })

    test("a switch that is abandoned", async (t) => {
      const { route, mount, assertUnchanged, other } = await begin(t)
      const page = mount()
      await page.shows(route.id, TWO_TURNS)
      page.go(other, pending())
      await until(() => page.rendering === other)
      const before = page.chat
      page.go(route.id)
      await until(() => page.chat !== before)
      await assertUnchanged(page)
    })

    test("a chat that loads while the page is on its way to the next one", async (t) => {
      const { route, mount, assertUnchanged, other } = await begin(t)
      const [response, title] = [pending(), pending()]
      route.intercept = () => response
      const page = mount()
      await until(() => page.chat)
      page.go(other, title)
      await until(() => page.rendering === other)
      response.resolve()
      // This page loads after the first one.
      await (await route.open()).shows(TWO_TURNS)
      title.resolve("Other")
      await page.shows(other, "")
      page.go(route.id)
      await assertUnchanged(page)
    })

    test("an older copy, as the initial messages and from a cache", async (t) => {
      const { route, mount, assertUnchanged } = await begin(t)
      const messages = (await route.chats.load(route.id)).slice(0, 2)
      const page = mount({ options: () => ({ messages }) })
      for (const copy of [messages, structuredClone(messages)]) {
        await page.shows(route.id, TWO_TURNS)
        const before = page.chat
        page.chat.setMessages(copy)
        await until(() => page.chat !== before)
      }
      await assertUnchanged(page)
    })

    test("an older copy that comes together with a question", async (t) => {
      const { route, mount } = await begin(t)
      const page = mount()
      await page.shows(route.id, TWO_TURNS)
      page.chat.setMessages((messages) => structuredClone(messages.slice(0, 2)))
      await page.chat.sendMessage(message("3", "user"))
      assert.equal(route.prompts.at(-1), `${TWO_TURNS},3`)
    })

    test("an older copy whose last answer useChat continues, as after a tool result", async (t) => {
      const { route, mount, assertUnchanged } = await begin(t)
      const page = mount()
      await page.shows(route.id, TWO_TURNS)
      page.chat.setMessages((messages) => structuredClone(messages.slice(0, 2)))
      await page.chat.sendMessage()
      assert.deepEqual(route.prompts, ["1", "1,re 1,2"])
      await until(() => /has changed/.test(page.chat.error?.message))
      await assertUnchanged(page)
    })

    test("an older copy while an answer runs", async (t) => {
      const { route, mount } = await begin(t)
      const copy = await route.chats.load(route.id)
      const asked = (await route.open({ sync: false })).ask("long")
      const page = mount()
      await page.shows(route.id, `${TWO_TURNS},long,re long`)
      page.chat.setMessages(copy)
      route.finish()
      await asked
      await page.shows(route.id, `${TWO_TURNS},long,re long end`)
      assert.equal(route.count("PATCH"), 0)
    })

    test("an older copy, which the running answer and a question follow before a render", async (t) => {
      const { route, mount } = await begin(t)
      const page = mount()
      await page.shows(route.id, TWO_TURNS)
      void page.chat.sendMessage({ text: "long" })
      await page.shows(route.id, `${TWO_TURNS},long,re long`)
      page.chat.setMessages((list) => [...structuredClone(list.slice(0, 2)), list.at(-1)])
      await page.chat.sendMessage(message("3", "user"))
      assert.deepEqual(
        [route.prompts.at(-1), route.count("PATCH")],
        [`${TWO_TURNS},long,re long,3`, 0],
      )
    })

    test("an edit by setMessages reaches the route", async (t) => {
      const { route, mount } = await begin(t)
      const page = mount()
      await page.shows(route.id, TWO_TURNS)
      page.chat.setMessages(([first]) => [message(first.id, "user", "edited")])
      await page.chat.regenerate()
      assert.deepEqual([route.prompts.at(-1), route.count("POST")], ["edited", 3])
      await page.shows(route.id, "edited,re edited")
    })
  })
}
