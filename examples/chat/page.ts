// A conversation is a stream of turns. Each turn names the stream of its answer.

import { type AnswerEvent, Headwater, stopAnswer } from "headwater-client"
import { byId, element, showStatus } from "../dom"

type Turn = { question: string; answerId: string }

const bucket = new Headwater(location.origin).bucket("demo")
const openId = () => new URLSearchParams(location.search).get("id")
const chatId = openId() ?? `chat-${crypto.randomUUID()}`
const chat = bucket.stream<Turn>(chatId)

async function showList() {
  const links: Node[] = []
  const chats = bucket.list({ prefix: "chat-", attrs: true, newestFirst: true })
  for await (const { id, attrs } of chats) {
    const link = { href: `?id=${encodeURIComponent(id)}`, ariaCurrent: `${id === chatId}` }
    if (links.push(element("a", link, String(attrs?.title ?? id))) === 50) break
  }
  byId("list").replaceChildren(...links)
}

function setAnswering(answering: boolean) {
  byId("send").toggleAttribute("disabled", answering)
  byId("stop").toggleAttribute("disabled", !answering)
}

async function showTurn({ question, answerId }: Turn) {
  const answer = bucket.stream<AnswerEvent>(answerId)
  const text = element("p", { className: "answer" })
  byId("turns").append(element("p", { className: "question" }, question), text)
  byId("stop").onclick = () => stopAnswer(answer)
  setAnswering(true)
  for await (const { messages } of answer.follow({ onState: showStatus })) {
    for (const event of messages) {
      if (event.type === "token") text.append(event.text)
      if (event.type === "end") text.dataset.end = event.reason
    }
  }
  setAnswering(false)
}

async function showChat() {
  for await (const { messages } of chat.follow({ onState: showStatus })) {
    await showList()
    for (const turn of messages) await showTurn(turn)
  }
}

byId("ask").onsubmit = async (event) => {
  event.preventDefault()
  const question = byId<HTMLInputElement>("question").value
  byId<HTMLFormElement>("ask").reset()
  if (!openId()) {
    await chat.create({ attrs: { title: question }, inheritRule: false })
    history.replaceState(null, "", `?id=${chatId}`)
    showChat()
  }
  const answerId = `answer-${crypto.randomUUID()}`
  await bucket.stream(answerId).create({ attrs: { question }, inheritRule: false })
  await chat.append([{ question, answerId }])
}
document.addEventListener("visibilitychange", showList)
await (openId() ? showChat() : showList())
