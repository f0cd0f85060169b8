/** The prefix by which a listing is searched. It is part of the address. */

import { useState } from "preact/hooks"
import { parameter, setParameters } from "../router"

export function usePrefix(initial = ""): [string, (prefix: string) => void] {
  const [prefix, setPrefix] = useState(parameter("prefix") ?? initial)
  function change(prefix: string) {
    setPrefix(prefix)
    setParameters({ prefix })
  }
  return [prefix, change]
}

export const PrefixInput = (props: { value: string; onChange: (prefix: string) => void }) => (
  <input
    type="search"
    aria-label="Name begins with"
    placeholder="Name begins with"
    autocomplete="off"
    value={props.value}
    onInput={(event) => props.onChange(event.currentTarget.value)}
  />
)
