/** Appends as an idempotent producer, so that a message that is sent again is stored once. */

import { describe, hasCode, isRefusal } from "../../api/session"
import type { Source } from "./source"

/** `crypto.randomUUID` is missing on pages that come over plain HTTP. */
const PRODUCER_ID = `hw-tmp-console-${crypto.getRandomValues(new BigUint64Array(1))[0]?.toString(36)}`

const UNCERTAIN = "The message may be stored or not. Append it again unchanged: it is stored once."
const FORGOTTEN =
  "The server no longer knows whether it has stored this message. Look for it before you append it again."

/** Each message has an epoch of its own, so it does not depend on the fate of the one before. */
let lastEpoch = 0

export class Appender {
  /** The last message, until the server has confirmed it. */
  #unconfirmed?: { text: string; epoch: number; sentAtMs: number }

  constructor(
    readonly source: Source,
    readonly contentType: string,
  ) {}

  /** `isDuplicate`: an earlier attempt has stored the message. */
  async append(text: string): Promise<{ isDuplicate: boolean }> {
    const body = this.source.charset.encode(text)
    const earlier = this.#unconfirmed?.text === text ? this.#unconfirmed : undefined
    this.#unconfirmed = earlier ?? { text, epoch: ++lastEpoch, sentAtMs: Date.now() }
    const headers = {
      "content-type": this.contentType,
      "producer-id": PRODUCER_ID,
      "producer-epoch": this.#unconfirmed.epoch,
      "producer-seq": 0,
    }
    const query = { retry_age_ms: earlier && Math.max(0, Date.now() - earlier.sentAtMs) }
    try {
      const { status } = await this.source.request("", { method: "POST", query, headers, body })
      this.#unconfirmed = undefined
      return { isDuplicate: !!earlier && status === 204 }
    } catch (error) {
      if (hasCode(error, "PRODUCER_FORGOTTEN")) {
        this.#unconfirmed = undefined
        throw new Error(FORGOTTEN)
      }
      throw isRefusal(error) ? error : new Error(`${describe(error)} ${UNCERTAIN}`)
    }
  }
}
