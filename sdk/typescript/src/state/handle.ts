import type { Endpoint } from "../endpoint.js"
import type { CallOptions } from "../http/connection.js"
import { onDemand, unlessStopped } from "../on-demand.js"
import type { LiveOptions } from "../read/live.js"
import type { Decide, Decision, Updated, UpdateOptions } from "./command.js"
import type { AnyStateDefinition } from "./definition.js"
import type { Loaded } from "./fold.js"
import type { StateOperations } from "./operations.js"
import type { StateOptions } from "./options.js"
import { requireValidDefinition } from "./validation.js"

const loadOperations = onDemand(() => import("./operations.js"))

/** The state of one stream. The handle remembers it between calls, and reads only later events. */
export class StateHandle<T, S> {
  readonly #endpoint: Endpoint<T>
  readonly #definition: AnyStateDefinition<T, S>
  readonly #options: StateOptions
  #operations?: StateOperations<T, S>

  /** @internal */
  constructor(endpoint: Endpoint<T>, definition: AnyStateDefinition<T, S>, options: StateOptions) {
    const { snapshotEvery } = options
    if (
      snapshotEvery !== undefined &&
      !(Number.isSafeInteger(snapshotEvery) && snapshotEvery > 0)
    ) {
      throw new TypeError("snapshotEvery is a whole number from 1")
    }
    requireValidDefinition(definition)
    this.#endpoint = endpoint
    this.#definition = definition
    this.#options = { ...options }
  }

  /**
   * Returns the current state. Throws `STREAM_NOT_FOUND` for a missing stream, and `OFFSET_TRIMMED`
   * if history is discarded and the snapshot does not fit the definition.
   *
   * @example
   * ```ts
   * const visits = stream.state({ name: "visits", version: 1, initial: 0, fold: (n) => n + 1 })
   * const { state, offset } = await visits.load()
   * console.log(state, offset)
   * ```
   */
  async load({ signal }: CallOptions = {}): Promise<Loaded<S>> {
    const code = await loadOperations(this.#endpoint.connection, { signal })
    return this.#operationsWith(code).load(signal)
  }

  /**
   * Appends the events of `decide`, and returns the new state. If another writer came first,
   * `decide` runs again; after 1,000 attempts, the call throws `Conflict`. It also throws what
   * `decide` throws. Updates through one handle run one at a time.
   *
   * If the stream has a retention rule and no snapshot, the call first publishes an empty snapshot,
   * which keeps the rule from discarding the events. If that is refused, it appends nothing.
   *
   * @example
   * ```ts
   * const account = bucket.stream<number>("account-1").state(
   *   { name: "balance", version: 1, initial: 0, fold: (sum, cents) => sum + cents },
   *   { create: true, snapshots: true },
   * )
   * await account.update((balance) => (balance >= 80 ? [-80] : []), { key: "payment-7" })
   * ```
   */
  async update(decide: Decide<T, S>, options: UpdateOptions = {}): Promise<Updated<T, S>> {
    const code = await loadOperations(this.#endpoint.connection, { signal: options.signal })
    return this.#operationsWith(code).update(decide, options)
  }

  /** @internal */
  static async run<T, S>(
    handles: readonly StateHandle<T, S>[],
    decide: Decision<T, S>,
    options: UpdateOptions,
  ): Promise<Updated<T, S>[]> {
    const { connection } = (handles[0] as StateHandle<T, S>).#endpoint
    const code = await loadOperations(connection, { signal: options.signal })
    const operations = handles.map((handle) => handle.#operationsWith(code))
    return code.StateOperations.run(operations, decide, options)
  }

  /** @internal */
  get endpoint(): Endpoint<T> {
    return this.#endpoint
  }

  /**
   * Yields the current state and each new one, until the stream is closed. Reconnects by itself.
   *
   * @example
   * ```ts
   * const visits = stream.state({ name: "visits", version: 1, initial: 0, fold: (n) => n + 1 })
   * for await (const { state } of visits.follow()) console.log(state)
   * ```
   */
  async *follow(options: LiveOptions = {}): AsyncGenerator<Loaded<S>, void> {
    const code = await unlessStopped(loadOperations, this.#endpoint.connection, options)
    if (code) yield* this.#operationsWith(code).follow(options)
  }

  #operationsWith(code: { StateOperations: typeof StateOperations }): StateOperations<T, S> {
    this.#operations ??= new code.StateOperations(this.#endpoint, this.#definition, this.#options)
    return this.#operations
  }
}
