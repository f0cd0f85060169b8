/** A `fold` that returns nothing has usually missed a type of event, and so loses the state. */

/** Warns of the described event. Returns the description if the state must not be published. */
export type ReportLoss = (describeEvent: () => string) => string | undefined

/** By source text, because a program can create its definition anew for each request. */
const reportedFolds = new Set<string>()

export const isLost = (before: unknown, after: unknown): boolean =>
  after === undefined && before !== undefined

export const explainLoss = (event: string): string =>
  `fold has returned nothing for ${event}, so the state is lost: return the state for each event`

/** `mayBeIntended` says whether the definition can return nothing on purpose. */
export function lossReporterOf(fold: unknown, mayBeIntended: () => boolean): ReportLoss {
  return (describeEvent) => {
    if (!mayBeIntended()) {
      const event = describeEvent()
      console.warn(`headwater: ${explainLoss(event)}`)
      return event
    }
    if (!reportedFolds.has(String(fold))) {
      reportedFolds.add(String(fold))
      console.warn(`headwater: ${explainLoss(describeEvent())}, and use null for an empty state`)
    }
    return undefined
  }
}
