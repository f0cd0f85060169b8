import { utf8 } from "../codec.js"

export function sizeOf(updates: unknown[]): number {
  return updates.reduce<number>((sum, update) => sum + bytesOf(update).length, 0)
}

export function bytesOf(update: unknown): Uint8Array {
  return update instanceof Uint8Array ? update : utf8(JSON.stringify(update))
}
