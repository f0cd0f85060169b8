/** The last confirmed state of each definition on one stream, for a component that returns. */

import type { Loaded } from "./fold.js"
import { labelOf, snapshotType } from "./label.js"

type Definition = Parameters<typeof labelOf>[0]

const labelText = (definition: Definition): string => snapshotType(labelOf(definition))

export class LastStates {
  readonly #byDefinition = new WeakMap<Definition, Loaded<unknown>>()
  /** The key is the label, because a component can create its definition in each render. */
  readonly #byLabel = new Map<string, Loaded<unknown>>()
  #ofThisVisit = new WeakSet<Loaded<unknown>>()

  /** `trustsLabel` accepts the state of another definition with the same name and version. */
  get<S>(definition: Definition, trustsLabel: boolean): Loaded<S> | undefined {
    const ofLabel = trustsLabel ? this.#byLabel.get(labelText(definition)) : undefined
    return (this.#byDefinition.get(definition) ?? ofLabel) as Loaded<S> | undefined
  }

  set(definition: Definition, state: Loaded<unknown>): void {
    this.#ofThisVisit.add(state)
    if (this.#byDefinition.get(definition) === state) return
    this.#byDefinition.set(definition, state)
    this.#byLabel.set(labelText(definition), state)
  }

  isOfThisVisit(state: Loaded<unknown>): boolean {
    return this.#ofThisVisit.has(state)
  }

  beginVisit(): void {
    this.#ofThisVisit = new WeakSet()
  }

  delete(definition: Definition): void {
    this.#byDefinition.delete(definition)
    this.#byLabel.delete(labelText(definition))
  }
}
