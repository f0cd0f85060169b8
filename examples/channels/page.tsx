// A team chat with private channels. All streams of the page share one connection.

import { useStream } from "headwater-client/react"
import { StrictMode, useEffect, useState } from "react"
import { createRoot } from "react-dom/client"
import { ask, bucket, streamOf, user } from "./session"
import { type Outbox, useOutbox, useReadCount, useStored } from "./storage"
import type { Channel, Message, Shares } from "./team"

type Report = (error: Error) => void

function App() {
  // The stream that gives the user their rights is also their list of channels.
  const shares = useStream(bucket.stream<Shares>(`scopes.${user}`), {
    last: 1,
    maxMessages: 1,
    skipGaps: true,
    waitForCreation: true,
  })
  const channels = shares.messages[0]?.channels ?? []
  const { status, restart } = shares
  useEffect(() => {
    // The backend can delete the stream, and create it again.
    const timer = status === "gone" ? setTimeout(restart, 1000) : undefined
    return () => clearTimeout(timer)
  }, [status, restart])
  const [openId, open] = useStored("open", "")
  const channel = channels.find(({ id }) => id === openId)
  const [error, setError] = useState("")
  const report: Report = ({ message }) => setError(message)
  const outbox = useOutbox(setError)
  const hint = openId ? "You are not in this channel." : "Open or create a channel."
  return (
    <>
      <header>
        <h1>{`${user}’s channels`}</h1>
        <Status {...shares} />
      </header>
      <p id="error" role="alert">
        {error}
      </p>
      <main className="chat">
        <nav>
          <Entry
            label="New channel"
            onEnter={(name) => ask("POST", "/channels", name).then(open, report)}
          />
          {channels.map((each) => (
            <Link key={each.id} {...each} isOpen={each === channel} open={open} />
          ))}
        </nav>
        {channel ? (
          <section key={channel.id}>
            <Members {...channel} version={shares.offset} report={report} />
            <History id={channel.id} outbox={outbox} report={report} />
            <Entry label="Message" onEnter={(text) => outbox.send(channel.id, text)} />
          </section>
        ) : (
          <p id="hint">{shares.offset === undefined ? "Loading…" : hint}</p>
        )}
      </main>
    </>
  )
}

/** Record numbers count the unread messages, so the link needs only the newest one. */
function Link({ id, name, isOpen, open }: Channel & { isOpen: boolean; open(id: string): void }) {
  const newest = { last: 1, maxMessages: 1, skipGaps: true }
  const { record = 0, messages } = useStream(streamOf(id), newest)
  const total = record + messages.length
  const read = useReadCount(id, isOpen ? total : 0)
  return (
    <button type="button" aria-current={isOpen} onClick={() => open(id)}>
      {total > read ? <b>{`${name} (${total - read})`}</b> : name}
    </button>
  )
}

function History({ id, outbox, report }: { id: string; outbox: Outbox; report: Report }) {
  const history = useStream(streamOf(id), { last: 50, maxMessages: 500 })
  const { messages, record = 0, offset = "", hasOlder, loadOlder } = history
  const stored = messages.map((message, index) => ({ message, number: record + index }))
  const own = outbox.messages.filter(({ channel }) => channel === id)
  const waiting = own.filter(({ id }) => !messages.some((message) => message?.id === id))
  useEffect(() => {
    // After an outage, the response to an append can arrive before the list has reconnected.
    for (const { id, storedAt } of own) if (storedAt && storedAt <= offset) outbox.remove(id)
  })
  return (
    <div className="scroll">
      <div>
        <button
          type="button"
          hidden={!hasOlder}
          // The browser then keeps the messages in place, instead of this button.
          style={{ overflowAnchor: "none" }}
          onClick={() => loadOlder().catch(report)}
        >
          Load older messages
        </button>
        {stored.map(({ message, number }) => (
          <Line key={number} message={message} className="stored" />
        ))}
        {waiting.map((message) => (
          <Line key={message.id} message={message} className="unsent" />
        ))}
        {history.status !== "live" && <Status {...history} />}
      </div>
    </div>
  )
}

function Line({ message, className }: { message: Message; className: string }) {
  // A member can append any JSON value.
  if (typeof message?.author !== "string" || typeof message.text !== "string") return null
  return (
    <p className={className}>
      <b>{message.author}</b> {message.text}
    </p>
  )
}

type MembersProps = Channel & { version: string | undefined; report: Report }

/** Asks the backend for the members, and again for each new `version` of the user's shares. */
function Members({ id, name, owner, version, report }: MembersProps) {
  const path = `/channels/${id}/members`
  const [members, setMembers] = useState<string[]>([])
  useEffect(() => {
    if (version === undefined) return
    let isCurrent = true
    ask("GET", path)
      .then((text) => isCurrent && setMembers(JSON.parse(text)))
      // While the backend restarts, the page keeps the members that it has.
      .catch(console.error)
    return () => {
      isCurrent = false
    }
  }, [path, version])
  const change = (method: string, member: string) =>
    ask(method, `${path}/${encodeURIComponent(member)}`).catch(report)
  return (
    <div className="bar">
      <h2>{name}</h2>
      {members.map((member) => (
        <button
          key={member}
          type="button"
          title={`Remove ${member}`}
          disabled={user !== owner || member === owner}
          onClick={() => change("DELETE", member)}
        >
          {member}
        </button>
      ))}
      {user === owner && <Entry label="Add a member" onEnter={(name) => change("PUT", name)} />}
    </div>
  )
}

function Status({ status, restart }: { status: string; restart(): void }) {
  if (status !== "gone" && status !== "failed") return <output>{status}</output>
  return (
    <button type="button" onClick={restart}>
      Load again
    </button>
  )
}

function Entry({ label, onEnter }: { label: string; onEnter(text: string): void }) {
  return (
    <form action={(form) => void onEnter(String(form.get("text")))}>
      <input name="text" aria-label={label} placeholder={label} autoComplete="off" required />
    </form>
  )
}

createRoot(document.body).render(
  <StrictMode>
    <App />
  </StrictMode>,
)
