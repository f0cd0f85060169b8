/** Keeps a retention rule from discarding the events of a state that no snapshot covers. */

import type { Endpoint } from "../endpoint.js"
import { ForeignResponse, hasStatus } from "../errors.js"
import type { Request } from "../http/connection.js"
import { readJson } from "../http/incoming.js"
import { discardsMessages, publishEmptySnapshot } from "../read/retention.js"

export class RuleGuard<T> {
  readonly #endpoint: Endpoint<T>
  /** Set while a rule may discard events. `rule` is null if the bootstrap has not named it. */
  #exposed?: { rule: string | null }

  constructor(endpoint: Endpoint<T>) {
    this.#endpoint = endpoint
  }

  get isNeeded(): boolean {
    return this.#exposed !== undefined
  }

  onBootstrap(headers: Headers): void {
    const rule = headers.get("stream-retention")
    const hasNoSnapshot = headers.get("stream-snapshot-offset") === "-1"
    const isExposed = hasNoSnapshot && (rule === null || discardsMessages(rule))
    this.#exposed = isExposed ? { rule } : undefined
  }

  /** Publishes an empty snapshot if the stream needs one, and returns whether it did. */
  async protect(request: Request): Promise<boolean> {
    const exposed = this.#exposed
    if (!exposed) return false
    exposed.rule ??= await this.#fetchRule(request)
    const needsSnapshot = discardsMessages(exposed.rule)
    if (needsSnapshot) await publishEmptySnapshot(this.#endpoint, request)
    if (this.#exposed === exposed) this.#exposed = undefined
    return needsSnapshot
  }

  /** A proxy or another server may show the rule in neither way. */
  async #fetchRule(request: Request): Promise<string> {
    const { connection, path } = this.#endpoint
    const consume = readJson<{ retention_rule?: string }>
    try {
      const info = await connection.open(`${path.resources}/info`, request, consume)
      return info.retention_rule ?? "none"
    } catch (error) {
      if (error instanceof ForeignResponse || hasStatus(error, 400, 403, 404, 405)) return "none"
      throw error
    }
  }
}
