/**
 * Keeps a wait of the package from ending on a busy machine. A timer that starts during the test,
 * and whose delay `isHeld` selects, does not fire before the returned function is called.
 */
export function holdTimers(t, isHeld) {
  const { setTimeout: start } = globalThis
  let release
  const released = new Promise((resolve) => {
    release = resolve
  })
  globalThis.setTimeout = (run, ms, ...args) =>
    start(isHeld(ms) ? () => released.then(() => run(...args)) : run, ms, ...args)
  t.after(() => Object.assign(globalThis, { setTimeout: start }))
  return release
}
