/** The options and the result of `useStreamState`. */

import type { ConnectionState } from "../http/connection.js"
import type { AnyStateDefinition } from "./definition.js"
import type { Loaded } from "./fold.js"
import { clone } from "./values.js"

/** The options of `useStreamState`. */
export interface UseStreamStateOptions<S> {
  /**
   * The result of a backend's `load()`. The hook shows it at once, and follows from its offset.
   * It ignores a result of another stream, name or version, and one that comes in a later render.
   */
  preloaded?: Loaded<S> | null
  /** Shows the initial state until the stream exists, instead of ending with `gone`. */
  waitForCreation?: boolean
}

/** A followed state to which a component can append. */
export interface LiveState<T, S> {
  /** The stream's state with the user's own events on top. It begins as `preloaded` or `initial`. */
  state: S
  /** The status as in `useStream`. It is also `retrying` while an append or a command is retried. */
  status: "idle" | "connecting" | ConnectionState | "closed" | "failed"
  /** Why the status is `gone` or `failed`, or why events were taken back since the last call. */
  error?: unknown
  /** The number of this client's events for this stream that wait for a response. */
  unsent: number
  /** Stores events in the order of the calls. The result need not be awaited. */
  append(events: readonly T[]): Promise<void>
}

/** The result of `useStreamState`. Its functions keep their identity between renders. */
export interface UseStreamStateResult<T, S> extends LiveState<T, S> {
  /**
   * Shows the `expected` events at once, and calls `send` when all earlier calls have ended.
   * `send` asks your backend, and ends when that has stored its events or refused. The stored
   * events then replace the expected ones. The result is that of `send`, and need not be awaited.
   */
  command<R>(
    expected: readonly T[],
    send: (attempt: CommandAttempt) => PromiseLike<R>,
    options?: CommandOptions<T>,
  ): Promise<R>
  /** Loads the stream again if the status is `gone` or `failed`. */
  restart(): void
}

/** What `command` passes to its function `send`. */
export interface CommandAttempt {
  /**
   * An idempotency key for the backend's `update`. All attempts of a command have the same one.
   * Pass it on unchanged: its prefix exempts it from the stream's limit of keys.
   */
  key: string
  /** Aborts after the client's `timeoutMs`, and at `discardUnsent()`. */
  signal: AbortSignal
}

/** The options of `command`. */
export interface CommandOptions<T> {
  /**
   * Calls `send` again after a time-out, a network failure (any `TypeError`), or an error whose
   * `status` is 408, 429, 500, 502, 503 or 504. A function selects further errors.
   * The backend has to pass the `key` to `update`, or it can store the command twice.
   */
  retry?: boolean | ((error: Error) => boolean)
  /**
   * Names a value that the command overwrites, such as that of a slider. Of consecutive waiting
   * commands with the same name, only the last is sent, and all get its result.
   */
  coalesce?: string
  /**
   * Says whether a stored event can come from this command. Such an event, and all after it, show
   * only when `send` has ended. Default: each event can.
   */
  matches?: (stored: T) => boolean
}

/** The result without a stream. */
export function idleState<T, S>(definition: AnyStateDefinition<T, S>): UseStreamStateResult<T, S> {
  const { initial } = definition
  const refuse = (name: string) => () => Promise.reject(new TypeError(`${name} needs a stream`))
  return {
    state: clone(typeof initial === "function" ? (initial as () => S).call(definition) : initial),
    status: "idle",
    unsent: 0,
    append: refuse("append"),
    command: refuse("command"),
    restart() {},
  }
}
