/**
 * With OpenAI's Responses API, a prompt refers to the items of earlier responses by their ids. Other
 * providers get the whole content again, and need the signatures in its metadata.
 */

import { isObject } from "./changes.js"

const METADATA = ["providerMetadata", "callProviderMetadata", "resultProviderMetadata"] as const
/** Such as `rs_…` and `msg_…`. Pydantic AI also has ids like `redacted_thinking`. */
const ITEM_ID = /^[a-z]{2,4}_/

export type ProviderPart = { [member in (typeof METADATA)[number]]?: unknown } & {
  toolCallId?: string
  providerExecuted?: boolean
}

export function hasItemId(part: ProviderPart): boolean {
  if (part.providerExecuted && ITEM_ID.test(part.toolCallId ?? "")) return true
  const providers = METADATA.flatMap((member) => entriesOf(part[member]))
  return providers.some(([, fields]) => entriesOf(fields).some(isItemId))
}

export function withoutItemId<P extends ProviderPart>(part: P): P {
  const result = { ...part }
  for (const member of METADATA.filter((member) => part[member])) {
    const providers = entriesOf(part[member]).map(([provider, fields]) => [
      provider,
      Object.fromEntries(entriesOf(fields).filter((field) => !isItemId(field))),
    ])
    result[member] = Object.fromEntries(providers)
  }
  return result
}

function isItemId([name, value]: [string, unknown]): boolean {
  return name === "itemId" || (name === "id" && typeof value === "string" && ITEM_ID.test(value))
}

function entriesOf(value: unknown): [string, unknown][] {
  return isObject(value) ? Object.entries(value) : []
}
