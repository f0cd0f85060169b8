"use client"

/** Hooks for React. They send no request on the server, and read nothing after an unmount. */

import {
  useEffect,
  useInsertionEffect,
  useMemo,
  useRef,
  useState,
  useSyncExternalStore,
} from "react"
import {
  CONNECTING,
  MessageWindow,
  type StreamState,
  type UseStreamOptions,
  type View,
} from "./read/window.js"
import type { Session } from "./session.js"
import type { AnyStateDefinition } from "./state/definition.js"
import { labelOf } from "./state/label.js"
import {
  idleState,
  type LiveState,
  type UseStreamStateOptions,
  type UseStreamStateResult,
} from "./state/live-state.js"
import { OptimisticState } from "./state/optimistic.js"
import type { Stream } from "./stream.js"

export type { CommandAttempt, CommandOptions } from "./state/live-state.js"
export type {
  LiveState,
  StreamState,
  UseStreamOptions,
  UseStreamStateOptions,
  UseStreamStateResult,
}

const IDLE: View<never> = { messages: [], status: "idle", hasOlder: false }

/**
 * Follows a stream while the component is mounted. The handle may be created on each render:
 * the hook starts again only if the stream's URL, its client, its incarnation or an option changes.
 */
export function useStream<T>(
  stream: Stream<T> | null | undefined,
  options: UseStreamOptions = {},
): StreamState<T> & Required<Pick<StreamState<T>, "hasOlder" | "loadOlder" | "restart">> {
  const { offset, incarnation, last, bootstrap, skipGaps, waitForCreation, maxMessages } = options
  const record = offset == null ? (options.record ?? undefined) : undefined
  const start = { offset, incarnation, last, record }
  const settings = { ...start, bootstrap, skipGaps, waitForCreation, maxMessages }
  const [restarts, setRestarts] = useState(0)
  const source = stream && JSON.stringify([stream.url, stream.incarnation, settings, restarts])
  const client = useClient(stream?.endpoint.connection, source)
  const key = useMemo(() => source && { source, client }, [source, client])
  const latest = useLatest({ stream, settings })
  const mounted = useRef<MessageWindow<T>>(undefined)
  const [current, setCurrent] = useState<{ key: object; view: View<T> }>()
  useEffect(() => {
    const { stream, settings } = latest.current
    if (!key || !stream) return
    const list = new MessageWindow(stream, settings, (view) => setCurrent({ key, view }))
    mounted.current = list
    void list.follow()
    return () => {
      list.close()
      mounted.current = undefined
      setCurrent(undefined)
    }
  }, [key, latest])
  const [actions] = useState(() => ({
    // As an event handler, the function gets an event.
    loadOlder: async (count?: number) =>
      mounted.current?.loadOlder(typeof count === "object" ? undefined : count),
    restart: () => setRestarts((count) => count + 1),
  }))
  const view = !key ? IDLE : current?.key === key ? current.view : CONNECTING
  return useMemo(() => ({ ...view, ...actions }), [view, actions])
}

/**
 * Follows the state of a stream while the component is mounted, and shows the user's own events at
 * once. All arguments may be created on each render: the hook starts again only if the stream, the
 * definition's name or version, or `waitForCreation` changes.
 *
 * @example
 * ```ts
 * import { useStreamState } from "headwater-client/react"
 *
 * const likes = { name: "likes", version: 1, initial: 0, fold: (sum: number, n: number) => sum + n }
 *
 * function useLikes(id: string) {
 *   const { state, append } = useStreamState(bucket.stream<number>(id), likes)
 *   return { count: state, like: () => append([1]) }
 * }
 * ```
 */
export function useStreamState<T, S>(
  stream: Stream<T> | null | undefined,
  definition: AnyStateDefinition<T, S>,
  options: UseStreamStateOptions<NoInfer<S>> = {},
): UseStreamStateResult<T, S> {
  const store = useStore(stream, definition, options)
  const client = useClient(stream?.endpoint.connection, store)
  // This runs before the effects of children, which may append.
  useInsertionEffect(() => client && store.setClient(client), [store, client])
  return useSyncExternalStore(store.subscribe, store.view, store.serverView)
}

type Store<T, S> = Pick<OptimisticState<T, S>, "subscribe" | "setClient" | "view" | "serverView">

function useStore<T, S>(
  stream: Stream<T> | null | undefined,
  definition: AnyStateDefinition<T, S>,
  options: UseStreamStateOptions<S>,
): Store<T, S> {
  const key = JSON.stringify([
    stream?.url,
    Boolean(stream?.endpoint.pin),
    labelOf(definition),
    Boolean(options.waitForCreation),
  ])
  const open = () => ({
    key,
    stream,
    store: stream
      ? new OptimisticState(stream.endpoint, definition, options)
      : idleStore(definition),
  })
  const [current, setCurrent] = useState(open)
  // A handle from `withIncarnation()` learns its incarnation with the first response.
  const isOther = stream?.incarnation && stream.incarnation !== current.stream?.incarnation
  const next = current.key !== key || isOther ? open() : current
  if (next !== current) setCurrent(next)
  return next.store
}

function idleStore<T, S>(definition: AnyStateDefinition<T, S>): Store<T, S> {
  const idle = idleState(definition)
  return { subscribe: () => () => {}, setClient() {}, view: () => idle, serverView: () => idle }
}

/**
 * The client that `store`, or the list with that key, has to use. A new client counts if it is still the same when React repeats
 * the render. Otherwise the component creates one in each render, and the store keeps its first.
 */
function useClient(given: Session | undefined, store: unknown): Session | undefined {
  type Choice = { store: unknown; client?: Session; candidate?: Session; isFinal?: boolean }
  const [choice, setChoice] = useState<Choice>({ store, client: given })
  if (choice.store !== store || (given && given === choice.candidate)) {
    setChoice({ store, client: given })
  } else if (given !== choice.client && !choice.isFinal) {
    setChoice({ ...choice, candidate: given, isFinal: Boolean(choice.candidate) })
  }
  return choice.client
}

/** The result of `useChatSync`. */
export type ChatSyncStatus = {
  /** True once the chat has its stored messages. */
  isLoaded: boolean
  /** Why the chat was not loaded, or why a change was not stored. */
  error?: unknown
}

/** What `useChatSync` passes to its transport. */
export interface ChatSyncOptions {
  /** Called once the chat has its stored messages. */
  onLoaded: () => void
  /** Called if the chat was not loaded, or a change was not stored. */
  onError: (error: unknown) => void
}

/**
 * Keeps the result of `useChat` equal to the stored chat: after a reload, and with other tabs.
 * It also stores what the page changes, such as tool results and removed messages.
 * `transport` is the `HeadwaterChatTransport` of that `useChat`. `onError` gets the reason why a
 * change was not stored after the page had left the chat. Default: `console.error`.
 */
export function useChatSync<C extends { id: string }>(
  transport: { sync(chat: NoInfer<C>, options: ChatSyncOptions): () => void },
  chat: C,
  { onError = console.error }: { onError?: (error: unknown) => void } = {},
): ChatSyncStatus {
  const { id } = chat
  const latest = useLatest({ transport, chat, onError })
  const [state, setState] = useState<{ instance: unknown; status: ChatSyncStatus }>()
  // `useChat` can replace its `Chat` in any render, even under the same id. Each `Chat` has its own
  // functions, and applications wrap `resumeStream` least often.
  const { resumeStream, stop, setMessages } = chat as RenderedChat
  const instance = resumeStream ?? stop ?? id
  // From the latest render, even one that React has not committed, or never will.
  const rendering = useRef({ instance, setMessages })
  rendering.current = { instance, setMessages }
  const onRender = useRef<(chat: C) => void>(undefined)
  useEffect(() => {
    const { transport, chat } = latest.current
    let isLoaded = false
    let hasLeft = false
    const { setMessages } = chat as RenderedChat
    const observed = observable(chat, () => {
      if (rendering.current.instance === instance) return true
      // In `@ai-sdk/react` 3, one `setMessages` serves whichever `Chat` has been rendered last.
      return !hasLeft && rendering.current.setMessages !== setMessages
    })
    onRender.current = observed.onRender
    const end = transport.sync(observed.chat, {
      onLoaded() {
        isLoaded = true
        setState({ instance, status: { isLoaded } })
      },
      onError: (error) =>
        hasLeft
          ? latest.current.onError(error)
          : setState({ instance, status: { isLoaded, error } }),
    })
    return () => {
      hasLeft = true
      end()
      setState(undefined)
    }
  }, [instance, latest])
  useEffect(() => onRender.current?.(chat))
  return state?.instance === instance ? state.status : { isLoaded: false }
}

/** The result of `useChat`. An instance of `Chat` has no `setMessages`. */
interface RenderedChat {
  status?: string
  stop?: unknown
  resumeStream?: unknown
  messages?: unknown[]
  setMessages?: (update: (messages: unknown[]) => unknown[]) => void
}

/**
 * Gives the result of one render what the sync needs to notice changes: see `ai/page.ts`.
 * `isCurrent` says whether `setMessages` still belongs to the `Chat` of that render.
 */
function observable<C extends object>(
  first: C,
  isCurrent: () => boolean,
): { chat: C; onRender?: (chat: C) => void } {
  let rendered: RenderedChat = first
  let onChange: (() => void) | undefined
  const { setMessages } = rendered
  if (!setMessages) return { chat: first }
  const chat = {
    ...first,
    get status() {
      return rendered.status
    },
    "~readMessages"() {
      if (!isCurrent()) return undefined
      // Only an update gets the current messages. The exception keeps it from causing a render.
      try {
        setMessages((messages) => {
          throw messages
        })
      } catch (messages) {
        if (!Array.isArray(messages)) throw messages
        const isSame = (message: unknown, index: number) => message === messages[index]
        const isRendered =
          rendered.messages?.length === messages.length && rendered.messages.every(isSame)
        return { messages, isRendered }
      }
    },
    "~registerMessagesCallback"(listener: () => void) {
      onChange = listener
      return () => {}
    },
  }
  const onRender = (next: RenderedChat) => {
    const hasChanged = next.messages !== rendered.messages
    rendered = next
    if (hasChanged) onChange?.()
  }
  return { chat, onRender }
}

/** Gives later effects the value of this render, without making it their dependency. */
function useLatest<V>(value: V) {
  const latest = useRef(value)
  useEffect(() => {
    latest.current = value
  })
  return latest
}
