/**
 * Makes a double click or a held Enter act once. The repetition could otherwise undo the first
 * action, confirm a question that has just appeared, or hit what a closed dialog has uncovered.
 */

/** Buttons that turn pages have `data-repeats`, since people press them in quick succession. */
const ACTS_ONCE = "a, button:not([data-repeats])"

function drop(event: Event, selector: string): void {
  if (!(event.target as Element).closest(selector)) return
  event.preventDefault()
  event.stopPropagation()
}

export function ignoreRepeats(): void {
  addEventListener("click", (event) => event.detail > 1 && drop(event, ACTS_ONCE), true)
  addEventListener(
    "keydown",
    (event) => event.repeat && event.key === "Enter" && drop(event, `${ACTS_ONCE}, input`),
    true,
  )
}
