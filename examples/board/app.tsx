// The components. The backend renders them first, and the browser takes over.

import type { Headwater, Loaded, Stream } from "headwater-client"
import { type CommandAttempt, useStreamState } from "headwater-client/react"
import { memo, useCallback, useState } from "react"
import { type BoardEvent, board, type Card, type Cards, COLUMNS, cardsIn } from "./board"

export const BOARDS = ["team", "home"]

export type Start = { id: string; preloaded?: Loaded<Cards> }
type Edit = (event: BoardEvent) => void

export function App({ headwater, start }: { headwater: Headwater; start: Start }) {
  const [{ id, preloaded }, setStart] = useState(start)
  const open = (id: string) => {
    history.replaceState(null, "", `/boards/${id}`)
    setStart({ id })
  }
  return (
    <>
      <header>
        <h1>Board</h1>
        {BOARDS.map((name) => (
          <button key={name} type="button" disabled={name === id} onClick={() => open(name)}>
            {name}
          </button>
        ))}
      </header>
      <Board key={id} id={id} stream={headwater.stream(`/boards/${id}`)} preloaded={preloaded} />
    </>
  )
}

async function post(id: string, event: BoardEvent, { key, signal }: CommandAttempt) {
  const body = JSON.stringify({ event, key })
  const response = await fetch(`/boards/${id}`, { method: "POST", body, signal })
  const { ok, status } = response
  if (!ok) throw Object.assign(new Error(await response.text()), { status })
  return response.json()
}

function Board({ id, stream, preloaded }: Start & { stream: Stream<BoardEvent> }) {
  const { state, status, error, unsent, command, restart } = useStreamState(stream, board, {
    preloaded,
    waitForCreation: true,
  })
  const edit: Edit = useCallback(
    (event) =>
      command([event], (attempt) => post(id, event, attempt), {
        retry: true,
        matches: (stored) => stored.id === event.id,
      }),
    [command, id],
  )
  const add = (form: FormData) => {
    edit({ type: "added", id: crypto.randomUUID(), title: String(form.get("title")) })
  }
  return (
    <main>
      <form action={add}>
        <input name="title" aria-label="New card" placeholder="New card" required />
        <button type="submit">Add</button>
        <span id="status" className={status}>
          {unsent > 0 ? `${status}, ${unsent} unsent` : status}
        </span>
        <button type="button" hidden={status !== "gone" && status !== "failed"} onClick={restart}>
          Load again
        </button>
      </form>
      <p id="error" role="alert">
        {error instanceof Error && error.message}
      </p>
      <div className="board">
        {COLUMNS.map((column) => (
          <section key={column} id={column}>
            <h2>{column}</h2>
            {cardsIn(state, column).map((card) => (
              <CardView key={card.id} card={card} edit={edit} />
            ))}
          </section>
        ))}
      </div>
    </main>
  )
}

const CardView = memo(({ card: { id, title, column }, edit }: { card: Card; edit: Edit }) => {
  const to = COLUMNS[COLUMNS.indexOf(column) + 1] ?? "todo"
  const rename = () => {
    const entered = prompt("Title", title)
    if (entered) edit({ type: "renamed", id, title: entered })
  }
  return (
    <article id={id}>
      <button type="button" className="title" onClick={rename}>
        {title}
      </button>
      <button type="button" className="move" onClick={() => edit({ type: "moved", id, to })}>
        {`→ ${to}`}
      </button>
    </article>
  )
})
