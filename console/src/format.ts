/** Numbers, sizes and times for people. */

const INTEGER = new Intl.NumberFormat("en", { maximumFractionDigits: 0 })
const SHORT = new Intl.NumberFormat("en", { maximumSignificantDigits: 2 })
const CLOCK = { hour: "2-digit", minute: "2-digit", second: "2-digit" } as const
const TIME = new Intl.DateTimeFormat("en-GB", CLOCK)
const TIME_MS = new Intl.DateTimeFormat("en-GB", { ...CLOCK, fractionalSecondDigits: 3 })
const DATE = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short", year: "numeric" })

export const MINUTE = 60
export const HOUR = 60 * MINUTE
export const DAY = 24 * HOUR

export const number = (value: number): string => (value < 10 ? SHORT : INTEGER).format(value)

export const count = (value: number, noun: string): string =>
  `${number(value)} ${noun}${value === 1 ? "" : "s"}`

export function bytes(value: number): string {
  if (value < 1000) return `${Math.round(value)} B`
  const power = Math.min(Math.floor(Math.log10(value) / 3), 5)
  return `${(value / 1000 ** power).toFixed(1)} ${" kMGTP"[power]}B`
}

export function duration(ms: number): string {
  const seconds = Math.round(ms / 1000)
  if (seconds < 2 * MINUTE) return `${seconds} s`
  if (seconds < 2 * HOUR) return `${Math.round(seconds / MINUTE)} min`
  return seconds < 2 * DAY ? `${Math.round(seconds / HOUR)} h` : `${Math.round(seconds / DAY)} days`
}

export function ago(atMs: number): string {
  const ms = Date.now() - atMs
  return ms < 3000 ? "now" : `${duration(ms)} ago`
}

/** The expiry of a key and an alarm can be later than a `Date` can say. */
const LATEST_MS = 8e15

export const date = (atMs: number): string => DATE.format(Math.min(atMs, LATEST_MS))

export const time = (atMs: number): string => TIME.format(Math.min(atMs, LATEST_MS))

export const dateTime = (atMs: number): string => `${date(atMs)}, ${time(atMs)}`

/** With milliseconds within the last 12 hours, else with the date. */
export const messageTime = (atMs: number): string =>
  Date.now() - atMs < 12 * HOUR * 1000 ? TIME_MS.format(atMs) : dateTime(atMs)

/** Parses a duration ago (`15m`), a time in the last day (`14:30`) or a date. NaN for other text. */
export function parseTime(text: string): number {
  const [, amount, unit = ""] = /^(\d+) ?([smhd])( ago)?$/.exec(text) ?? []
  const seconds = { s: 1, m: MINUTE, h: HOUR, d: DAY }[unit]
  if (seconds) return Math.max(0, Date.now() - Number(amount) * seconds * 1000)
  if (/^\d\d?:\d\d/.test(text)) {
    const at = new Date(`${new Date().toDateString()} ${text}`)
    return at.getTime() > Date.now() ? at.setDate(at.getDate() - 1) : at.getTime()
  }
  // A date alone would be taken as UTC.
  if (/^\d{4}-\d\d-\d\d$/.test(text)) return Date.parse(`${text}T00:00`)
  return /^\d{4}-\d\d-\d\d/.test(text) ? Date.parse(text) : Number.NaN
}

/** Parses a position as the console shows it, such as `#1,000`, or as plain digits. */
export const parsePosition = (text: string): number | undefined =>
  /^#?\d[\d,]*$/.test(text.trim()) ? Number(text.replace(/\D/g, "")) : undefined

export const clamp = (value: number, min: number, max: number): number =>
  Math.max(min, Math.min(max, value))
