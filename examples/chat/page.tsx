// The page has no key. It reads Headwater with signed links that it gets from its backend.

import { useChat } from "@ai-sdk/react"
import { generateId, getToolName, isToolUIPart, type UIMessage } from "ai"
import { Headwater } from "headwater-client"
import { answerState, HeadwaterChatTransport } from "headwater-client/ai"
import { useChatSync, useStream } from "headwater-client/react"
import { StrictMode, useState } from "react"
import { createRoot } from "react-dom/client"

type Session = { user: string; server: string; token: string }
type Conversation = { id: string; title: string }

async function fetchSession(): Promise<Session> {
  const response = await fetch("/api/token")
  if (!response.ok) throw new Error(`/api/token answered ${response.status}`)
  return response.json()
}

const { user, server } = await fetchSession()
const headwater = new Headwater(server, async () => (await fetchSession()).token, {
  cacheToken: true,
})
const conversations = headwater.stream<Conversation>(`/demo/conversations-${user}`)
const transport = new HeadwaterChatTransport({ api: "/api/chat" })
const newId = () => `${user}-${generateId()}`

function App() {
  const [id, setId] = useState(location.hash.slice(1) || newId())
  const { messages: list, status } = useStream(conversations, { waitForCreation: true })
  history.replaceState(null, "", `#${id}`)
  return (
    <>
      <header>
        <h1>Chat</h1>
        <output id="status" className={status}>
          {status}
        </output>
      </header>
      <main className="chat">
        <nav>
          <button type="button" className="new" onClick={() => setId(newId())}>
            New conversation
          </button>
          {list.toReversed().map((entry) => (
            <button
              type="button"
              key={entry.id}
              aria-current={entry.id === id}
              onClick={() => setId(entry.id)}
            >
              {entry.title}
            </button>
          ))}
        </nav>
        <Chat key={id} id={id} />
      </main>
    </>
  )
}

function Chat({ id }: { id: string }) {
  const chat = useChat({ id, transport })
  const sync = useChatSync(transport, chat)
  const isAnswering = chat.status === "submitted" || chat.status === "streaming"
  const error = chat.error ?? sync.error
  const ask = (form: FormData) => void chat.sendMessage({ text: String(form.get("question")) })
  return (
    <section data-status={chat.status}>
      <div className="scroll">
        <div>
          {chat.messages.map((message) => (
            <Message key={message.id} message={message} />
          ))}
        </div>
      </div>
      <p role="alert">{error instanceof Error && error.message}</p>
      <form action={ask}>
        <input
          name="question"
          aria-label="Question"
          placeholder="Ask anything"
          maxLength={2000}
          required
        />
        <button type="submit" disabled={isAnswering}>
          Send
        </button>
        <button type="button" disabled={!isAnswering} onClick={chat.stop}>
          Stop
        </button>
      </form>
      <small>A stand-in answers, not a language model.</small>
    </section>
  )
}

function Message({ message }: { message: UIMessage }) {
  const parts = message.parts.map((part, index) => {
    const key = `${message.id}-${index}`
    if (part.type === "text") return <p key={key}>{part.text}</p>
    if (part.type === "reasoning") return <small key={key}>{part.text}</small>
    if (!isToolUIPart(part)) return null
    return <small key={key}>{`${getToolName(part)}: ${part.output ?? "…"}`}</small>
  })
  const state = answerState(message)
  return (
    <div className={message.role === "user" ? "question" : "answer"}>
      {parts}
      {state !== "complete" && <small className="state">{`Answer ${state}`}</small>}
    </div>
  )
}

createRoot(document.body).render(
  <StrictMode>
    <App />
  </StrictMode>,
)
