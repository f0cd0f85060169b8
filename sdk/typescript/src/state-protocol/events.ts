/** The events of the State Protocol, which StreamDB reads. */

const OPERATIONS: unknown[] = ["insert", "update", "upsert", "delete"]

/** An event that changes one row. */
export interface Change {
  type: string
  key: string
  value?: unknown
  headers: Record<string, unknown>
}

export const RESET = { headers: { control: "reset" } }

export const isRecord = (value: unknown): value is Record<string, unknown> =>
  typeof value === "object" && value !== null && !Array.isArray(value)

export function isChange(message: unknown): message is Change {
  return OPERATIONS.includes(headersOf(message)?.operation)
}

export function isReset(message: unknown): boolean {
  return headersOf(message)?.control === "reset"
}

/** StreamDB makes a text of each key, so `1` and `"1"` are one row. */
export const rowId = ({ type, key }: Change): string => JSON.stringify([type, String(key)])

function headersOf(message: unknown): Record<string, unknown> | undefined {
  return isRecord(message) && isRecord(message.headers) ? message.headers : undefined
}

/** The elements of a JSON array. Undefined for any other text. */
export function parseArray(text: string): unknown[] | undefined {
  try {
    const parsed: unknown = JSON.parse(text)
    return Array.isArray(parsed) ? parsed : undefined
  } catch {
    return undefined
  }
}
