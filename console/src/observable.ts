import { useLayoutEffect, useState } from "preact/hooks"

/** A value outside of components. Those that use it render again when it changes. */
export class Observable<T> {
  #value: T
  readonly #listeners = new Set<() => void>()

  constructor(value: T) {
    this.#value = value
  }

  get value(): T {
    return this.#value
  }

  set value(value: T) {
    if (value === this.#value) return
    this.#value = value
    for (const listener of this.#listeners) listener()
  }

  /** Returns the function that ends the subscription. */
  subscribe(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }
}

export function useValue<T>(observable: Observable<T>): T {
  const [, setSeen] = useState(observable.value)
  useLayoutEffect(() => observable.subscribe(() => setSeen(observable.value)), [observable])
  return observable.value
}
