/** AI SDK 7 lets a tool go on running while the model makes further steps. */

/** A part or a chunk. The SDK copies the two lists from a `finish-step` to a `step-start`. */
interface Item {
  type: string
  toolCallId?: string
  runningToolResults?: { toolCallId: string }[]
  lateToolCallIds?: string[]
}

/** Completes the steps of `parts`. The `chunks` have made the parts from the index `firstNew` on. */
export function addAsyncTools(parts: Item[], chunks: Item[], firstNew: number): void {
  const steps = parts.filter(({ type }) => type === "step-start").values()
  const stepOfCall = new Map<string | undefined, Item | undefined>()
  let step: Item | undefined
  for (const { type, toolCallId } of parts.slice(0, firstNew)) {
    if (type === "step-start") step = steps.next().value
    else stepOfCall.set(toolCallId, step)
  }
  for (const { type, toolCallId, runningToolResults, lateToolCallIds } of chunks) {
    if (type === "start-step") step = steps.next().value
    if (type.startsWith("tool-input-")) stepOfCall.set(toolCallId, step)
    if (type !== "finish-step") continue
    for (const result of runningToolResults ?? []) {
      const ofCall = stepOfCall.get(result.toolCallId)
      if (ofCall) ofCall.runningToolResults = [...(ofCall.runningToolResults ?? []), result]
    }
    if (step && lateToolCallIds) {
      step.lateToolCallIds = [...(step.lateToolCallIds ?? []), ...lateToolCallIds]
    }
  }
}
