// The events, the state and the rules of a board. The backend and the page share this file.

import type { StateDefinition } from "headwater-client"
import { produce } from "immer"

export const COLUMNS = ["todo", "doing", "done"] as const
const MAX_DOING = 3

export type Column = (typeof COLUMNS)[number]
export type Card = { id: string; title: string; column: Column }
export type Cards = Record<string, Card>
export type BoardEvent =
  | { type: "added" | "renamed"; id: string; title: string }
  | { type: "moved"; id: string; to: Column }

export const board: StateDefinition<BoardEvent, Cards> = {
  name: "board",
  version: 1,
  immutable: true,
  initial: {},
  fold: produce((cards: Cards, event: BoardEvent) => {
    const card = cards[event.id]
    if (event.type === "added")
      cards[event.id] ??= { id: event.id, title: event.title, column: "todo" }
    if (card && event.type === "renamed") card.title = event.title
    if (card && event.type === "moved") card.column = event.to
  }),
}

export const cardsIn = (cards: Cards, column: Column) =>
  Object.values(cards).filter((card) => card.column === column)

export const isFull = (cards: Cards, column: Column) =>
  column === "doing" && cardsIn(cards, column).length >= MAX_DOING
