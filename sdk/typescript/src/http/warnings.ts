/** Has only constant texts of this package. */
const logged = new Set<string>()

/** Logs a text once in a process, which may create a client for each request. */
export function warnOnce(text: string): void {
  if (!logged.has(text)) console.warn(`headwater: ${text}`)
  logged.add(text)
}
