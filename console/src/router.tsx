/** The address of a view is the path of what it shows, below `/-/console`. */

import type { ComponentChildren } from "preact"
import { hasDotSegment } from "./api/paths"
import { SERVER, setCredential } from "./api/session"
import { Observable } from "./observable"

export const CONSOLE = `${SERVER}/-/console`

const PREFIX = new URL(CONSOLE).pathname

const currentPath = () => location.pathname.slice(PREFIX.length).replace(/\/+$/, "") || "/"

/** A new object for each visit, so that a link to the same view starts it again. */
export const visit = new Observable({ path: currentPath(), number: 0 })

function arrive() {
  // A shared link has its token in the fragment, which browsers do not send.
  const token = /^#token=(hwl_[\w-]+)$/.exec(location.hash)?.[1]
  if (token) {
    history.replaceState(null, "", location.pathname + location.search)
    setCredential(token)
  }
  visit.value = { path: currentPath(), number: visit.value.number + 1 }
}

addEventListener("popstate", arrive)
arrive()

export function navigate(to: string): void {
  history.pushState(null, "", CONSOLE + to)
  scrollTo(0, 0)
  arrive()
}

export const parameter = (name: string): string | null =>
  new URLSearchParams(location.search).get(name)

/** Changes the query of the address, without a new entry in the history. */
export function setParameters(values: Record<string, string | number | undefined>): void {
  const url = new URL(location.href)
  for (const [name, value] of Object.entries(values)) {
    if (value === undefined || value === "") url.searchParams.delete(name)
    else url.searchParams.set(name, String(value))
  }
  if (url.href !== location.href) history.replaceState(null, "", url)
}

interface LinkProps {
  to: string
  class?: string
  current?: boolean
  children: ComponentChildren
}

export function Link({ to, current, ...props }: LinkProps) {
  if (hasDotSegment(to)) return <span {...props} />
  function follow(event: MouseEvent) {
    if (event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return
    event.preventDefault()
    navigate(to)
  }
  return (
    <a
      href={CONSOLE + to}
      aria-current={current ? "page" : undefined}
      onClick={follow}
      {...props}
    />
  )
}
