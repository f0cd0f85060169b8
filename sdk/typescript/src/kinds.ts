/** What kind of value an application has passed. */

export const isObject = (value: unknown): value is object =>
  typeof value === "object" && value !== null

/** Such as `Map`, or `Object` for an application's class. Unlike `instanceof`, it suits jsdom. */
export const tagOf = (value: unknown): string => Object.prototype.toString.call(value).slice(8, -1)
