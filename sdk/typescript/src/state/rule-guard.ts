/** Keeps a retention rule from discarding the events of a state that no snapshot covers. */

import type { Endpoint } from "../endpoint.js"
import { ForeignResponse, hasStatus } from "../errors.js"
import type { Request } from "../http/connection.js"
import { readJson } from "../http/incoming.js"
import { discardsMessages, publishEmptySnapshot } from "../write/protection.js"

interface Info {
  retention_rule?: string | null
  snapshot?: object | null
}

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

  /** Publishes an empty snapshot if the stream needs one. Returns whether it needed one. */
  async protect(request: Request): Promise<boolean> {
    const exposed = this.#exposed
    if (!exposed) return false
    exposed.rule ??= (await this.#fetchInfo(request))?.retention_rule ?? "none"
    const needsSnapshot = discardsMessages(exposed.rule)
    if (needsSnapshot) await this.#publish(request)
    if (this.#exposed === exposed) this.#exposed = undefined
    return needsSnapshot
  }

  async #publish(request: Request): Promise<void> {
    try {
      await publishEmptySnapshot(this.#endpoint, request)
    } catch (error) {
      // Since the bootstrap, somebody else may have published a snapshot, or removed the rule.
      const info = hasStatus(error, 403) && (await this.#fetchInfo(request))
      if (!info || (!info.snapshot && discardsMessages(info.retention_rule))) throw error
    }
  }

  /** Undefined if a proxy or another server lacks this route. */
  async #fetchInfo(request: Request): Promise<Info | undefined> {
    const { connection, path } = this.#endpoint
    try {
      return await connection.open(`${path.resources}/info`, request, readJson<Info>)
    } catch (error) {
      if (error instanceof ForeignResponse || hasStatus(error, 400, 403, 404, 405)) return undefined
      throw error
    }
  }
}
