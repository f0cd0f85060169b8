// A list that all open pages share. A new note shows before the server has stored it.

import type { StateDefinition, Stream } from "headwater-client"
import { useStreamState } from "headwater-client/react"

type Note = { id: string; text: string }
export type NoteEvent = { type: "added"; note: Note } | { type: "done"; id: string }

const openNotes: StateDefinition<NoteEvent, Note[]> = {
  version: 1,
  initial: [],
  fold: (notes, event) =>
    event.type === "added" ? [...notes, event.note] : notes.filter(({ id }) => id !== event.id),
}

export function Notes({ stream }: { stream: Stream<NoteEvent> }) {
  const { state, status, error, append } = useStreamState(stream, openNotes)
  const add = (form: FormData) => {
    append([{ type: "added", note: { id: crypto.randomUUID(), text: String(form.get("text")) } }])
  }
  return (
    <>
      <form action={add}>
        <input name="text" aria-label="Note" placeholder="Note for the warehouse" required />
        <button type="submit">Add note</button>
      </form>
      <ul aria-busy={status !== "live"}>
        {state.map(({ id, text }) => (
          <li key={id}>
            <span>{text}</span>{" "}
            <button type="button" onClick={() => append([{ type: "done", id }])}>
              Done
            </button>
          </li>
        ))}
      </ul>
      {error instanceof Error && <p role="alert">{error.message}</p>}
    </>
  )
}
