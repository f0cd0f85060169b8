/**
 * `{ ...base, ...more }` for code that runs for each request or message. In Node.js 20, an object
 * that begins with a spread and gains a member gets a new hidden class each time. That is slow by
 * itself, and also for each function that reads the object.
 */
export function merged<B extends object, M extends object>(base: B, more: M) {
  return Object.assign({}, base, more) as Omit<B, keyof M> & M
}
