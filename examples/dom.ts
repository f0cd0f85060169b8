export const byId = <E = HTMLElement>(id: string) => document.getElementById(id) as E

/** Creates an element. Strings among its children stay text. */
export function element<K extends keyof HTMLElementTagNameMap>(
  tag: K,
  properties: Partial<HTMLElementTagNameMap[K]>,
  ...children: (Node | string)[]
) {
  const node = Object.assign(document.createElement(tag), properties)
  node.append(...children)
  return node
}

export function showStatus(status: string) {
  Object.assign(byId("status"), { textContent: status, className: status })
}

export function showError(error: unknown) {
  byId("error").textContent = error instanceof Error ? error.message : String(error)
}

addEventListener("error", (event) => showError(event.error))
addEventListener("unhandledrejection", (event) => showError(event.reason))
addEventListener("click", () => showError(""))
