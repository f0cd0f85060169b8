/** Hooks that keep a response current. */

import type { RequestOptions } from "headwater-client"
import { useEffect, useState } from "preact/hooks"
import { Observable, useValue } from "../observable"
import { credential, isRefusal, isTemporary, request, statusOf } from "./session"

/** The pause after a request without an answer. */
const RETRY_MS = 1000
/** Polls step back under a rate limit, so that the user's own requests get through. */
const RATE_LIMITED_MS = 3000
const PAGE_ROWS = 100

const revision = new Observable(0)

/** Repeats all polls at once, for example after a write. */
export function refresh(): void {
  revision.value++
}

document.addEventListener("visibilitychange", () => document.hidden || refresh())

export interface Polled<T> {
  /** It stays during a failure, and so do the drafts and dialogs that are shown with it. */
  data?: T
  error?: unknown
  /** The query to which `data` is the response. */
  query?: RequestOptions["query"]
}

interface PollOptions<T> extends Pick<RequestOptions, "query" | "headers"> {
  everyMs?: number
  parse?: (response: Response) => Promise<T>
}

/** Polls `path`, unless that is false or the tab is hidden. A new `query` keeps the old data. */
export function usePolled<T>(path: string | false, options: PollOptions<T> = {}): Polled<T> {
  const { query, headers, everyMs = 3000, parse = (response) => response.json() } = options
  const source = JSON.stringify([path, useValue(credential)])
  const [state, setState] = useState<Polled<T> & { source?: string }>({})
  useEffect(() => {
    if (!path) return
    const controller = new AbortController()
    const { signal } = controller
    let timer: number | undefined
    async function poll(path: string) {
      let pauseMs = everyMs
      try {
        const data = await parse(await request(path, { query, headers, signal }))
        if (!signal.aborted) setState({ data, query, source })
      } catch (error) {
        if (signal.aborted) return
        const keeps = isTemporary(error) || !isRefusal(error)
        setState((old) => ({ ...(keeps && old.source === source && old), error, source }))
        if (isTemporary(error))
          pauseMs = statusOf(error) === 429 ? everyMs + RATE_LIMITED_MS : RETRY_MS
      }
      if (!signal.aborted) timer = setTimeout(() => document.hidden || poll(path), pauseMs)
    }
    poll(path)
    return () => {
      controller.abort()
      clearTimeout(timer)
    }
  }, [source, JSON.stringify(query), everyMs, useValue(revision)])
  return state.source === source ? state : {}
}

/** What all listings have. */
interface Page {
  has_more: boolean
  next_cursor: string | null
}

export interface Paged<T> extends Polled<T> {
  previous?: () => void
  next?: () => void
}

/** Polls one page of a listing. A new path or query begins at the first page. */
export function usePaged<T extends Page>(
  path: string | false,
  options: PollOptions<T> = {},
): Paged<T> {
  const listing = JSON.stringify([path, options.query])
  const [position, setPosition] = useState({ listing, cursors: [] as string[] })
  const cursors = position.listing === listing ? position.cursors : []
  const query = {
    limit: PAGE_ROWS,
    ...options.query,
    after: cursors.at(-1) ?? options.query?.after,
  }
  const polled = usePolled(path, { ...options, query })
  const isCurrent = JSON.stringify(polled.query) === JSON.stringify(query)
  const after = polled.data?.has_more !== false && polled.data?.next_cursor
  const go = (cursors: string[]) => () => setPosition({ listing, cursors })
  return {
    ...polled,
    previous: cursors.length > 0 ? go(cursors.slice(0, -1)) : undefined,
    next: after ? go(isCurrent ? [...cursors, after] : cursors) : undefined,
  }
}
