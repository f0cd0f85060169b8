/** The alarm of a stream during one turn. */

import { HeadwaterError } from "../errors.js"
import type { PoolWake } from "./wake.js"

/** In an acknowledgement, this time clears the alarm. */
const NO_ALARM = 0
/** As milliseconds, these are the years 1973 and 5138. A number beyond them has another unit. */
const [MIN_MS, MAX_MS] = [1e11, 1e14]

export class Alarm {
  /** The time of a due alarm, until a finished batch has cleared or replaced it. */
  dueAt?: number
  /** Whether the stream of a due alarm was closed at the claim. */
  readonly isStreamClosed: boolean
  readonly #wake?: PoolWake
  #isInHandler = false
  #requested?: number

  /** Only a pool has a `wake` with an alarm. */
  constructor(wake?: PoolWake) {
    this.#wake = wake
    this.isStreamClosed = wake?.closed === true
    if (wake?.alarm_due) this.dueAt = Number(wake.alarm_at_ms)
  }

  /** The method `setAlarm` of the turn's batches. */
  readonly set = (time?: Date | number | null): void => {
    if (!this.#wake) throw new TypeError("only a pool has alarms")
    // An older server would accept the acknowledgement, and ignore its alarm.
    if (this.#wake.alarm_due === undefined) {
      const detail = "an alarm needs a server of version 0.14.0 or later"
      throw new HeadwaterError(409, "UPGRADE_INCOMPLETE", detail)
    }
    if (!this.#isInHandler) throw new TypeError("setAlarm works only while its handler runs")
    this.#requested = time == null ? NO_ALARM : toUnixMs(time)
  }

  /** Precedes a handler. If its batch `rings`, the alarm is cleared unless it sets another. */
  open(rings: boolean): void {
    this.#isInHandler = true
    this.#requested = rings ? NO_ALARM : undefined
  }

  close(): void {
    this.#isInHandler = false
  }

  /** Returns what the last handler has set, whose batch is finished. */
  take(): number | undefined {
    const requested = this.#requested
    this.#requested = undefined
    if (requested !== undefined && requested !== this.dueAt) this.dueAt = undefined
    return requested
  }
}

/** Rounds up, so that an alarm never rings before the handler's own deadline. */
function toUnixMs(time: Date | number): number {
  // `valueOf` also suits a date of another realm.
  const ms: unknown = time.valueOf?.()
  if (typeof ms !== "number" || Number.isNaN(new Date(ms).getTime())) {
    const given = typeof ms === "number" ? time : `a value of the type ${typeof time}`
    throw new TypeError(`setAlarm takes a valid Date, Unix milliseconds or null, not ${given}`)
  }
  if (typeof time === "number" && ((ms > 0 && ms <= MIN_MS) || ms > MAX_MS)) {
    const unit = ms > MAX_MS ? "microseconds" : "seconds or a duration"
    throw new RangeError(`setAlarm takes a Date or Unix milliseconds, but ${ms} looks like ${unit}`)
  }
  return Math.max(Math.ceil(ms), NO_ALARM + 1)
}
