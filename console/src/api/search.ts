/** A search of streams. The server ends a page when its work is used up, so it takes many. */

import type { RequestOptions } from "headwater-client"
import { useEffect, useState } from "preact/hooks"
import { request } from "./session"
import type { StreamEntry, StreamListing } from "./types"

const ROWS = 100

/** The server finds no parts of titles, so the console reads listings: so many pages at a time. */
const TITLE_PAGES = 10

/** The pause after a key, before the search begins. */
const TYPING_MS = 250

type Query = RequestOptions["query"] & { contains: string }

export const idOf = (entry: StreamEntry): string => entry.stream_id ?? entry.path ?? ""

export const titleOf = ({ attrs }: StreamEntry): string =>
  typeof attrs?.title === "string" ? attrs.title : ""

const folded = (text: string) => text.normalize().toLowerCase()

/** Finds the streams whose name contains the text, and then those whose title does. */
class Search {
  streams: StreamEntry[] = []
  phase: "names" | "titles" | "done" = "names"
  #after?: string

  constructor(
    readonly path: string,
    readonly query: Query,
    readonly signal: AbortSignal,
  ) {}

  /** Reads one page. Of matching names, it takes no more than `limit`. */
  async step(limit: number): Promise<void> {
    const { contains } = this.query
    const isByName = this.phase === "names"
    const condition = isByName ? { limit } : { contains: undefined }
    const query = { ...this.query, ...condition, after: this.#after }
    const response = await request(this.path, { query, signal: this.signal })
    const page: StreamListing = await response.json()
    this.signal.throwIfAborted()
    const known = new Set(this.streams.map(idOf))
    const matches = (it: StreamEntry) => isByName || folded(titleOf(it)).includes(folded(contains))
    const added = page.streams.filter((it) => matches(it) && !known.has(idOf(it)))
    this.streams = [...this.streams, ...added]
    this.#after = page.next_cursor ?? undefined
    if (!this.#after) this.phase = isByName && contains ? "titles" : "done"
  }
}

export interface Found {
  streams: StreamEntry[]
  isSearching: boolean
  error?: unknown
  /** Goes on after the streams so far, or after an error. */
  more?: () => void
}

/** Finds about {@link ROWS} streams at a time. It does not poll, since a search can take seconds. */
export function useSearch(path: string | false, query: Query): Found {
  const [found, setFound] = useState<Found>({ streams: [], isSearching: true })
  useEffect(() => {
    if (!path) return
    const controller = new AbortController()
    const search = new Search(path, query, controller.signal)
    const show = (state: Omit<Found, "streams">) => setFound({ streams: search.streams, ...state })
    async function more() {
      const wanted = search.streams.length + ROWS
      let titlePages = 0
      try {
        do {
          show({ isSearching: true })
          if (search.phase === "titles") titlePages++
          await search.step(wanted - search.streams.length)
        } while (
          search.phase !== "done" &&
          search.streams.length < wanted &&
          titlePages < TITLE_PAGES
        )
        show({ isSearching: false, more: search.phase === "done" ? undefined : more })
      } catch (error) {
        if (!controller.signal.aborted) show({ isSearching: false, error, more })
      }
    }
    show({ isSearching: true })
    const timer = setTimeout(more, TYPING_MS)
    return () => {
      controller.abort()
      clearTimeout(timer)
    }
  }, [path, JSON.stringify(query)])
  return found
}
