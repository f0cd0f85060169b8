/**
 * If the focused control vanishes or is disabled, a browser moves the focus to the body, and the
 * keyboard starts at the top of the page again. This moves it to the part that held the control.
 */

const PARTS = ".row, section, main"

export function keepFocus(): void {
  let [focused, parts]: [Element?, HTMLElement[]?] = []
  addEventListener("focusin", (event) => {
    focused = event.target as Element
    parts = event.composedPath().filter((it) => it instanceof HTMLElement)
  })
  function restore() {
    if (!focused || (focused.isConnected && !focused.matches(":disabled"))) return
    const part = parts?.find((it) => it.isConnected && it.matches(PARTS))
    focused = undefined
    if (!part) return
    if (!part.hasAttribute("tabindex")) part.tabIndex = -1
    part.focus({ preventScroll: true })
  }
  const changes = { subtree: true, childList: true, attributeFilter: ["disabled"] }
  new MutationObserver(restore).observe(document.body, changes)
}
