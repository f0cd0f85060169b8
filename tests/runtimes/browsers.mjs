// Chromium, Firefox and WebKit with real tabs, of which one is visible. A driver would keep each
// page visible and out of the back/forward cache, so each page fetches its commands instead.

import { spawn } from "node:child_process"
import { once } from "node:events"
import { existsSync, readdirSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { createInterface } from "node:readline"
import { text } from "node:stream/consumers"
import { listen } from "../../sdk/scenarios/tests/proxy.mjs"
import { CHROMIUM_FLAGS } from "../support/chromium.mjs"
import { until } from "../support/server.mjs"
import { bundle, temporaryFolder } from "./support.mjs"

const MINI_BROWSER = readdirSync("/usr/lib")
  .map((folder) => join("/usr/lib", folder, "webkit2gtk-4.1/MiniBrowser"))
  .find(existsSync)

const FIREFOX_SETTINGS = {
  "network.dns.disabled": true,
  "network.proxy.type": 0,
  "browser.aboutwelcome.enabled": false,
  "browser.preonboarding.enabled": false,
  "browser.shell.checkDefaultBrowser": false,
  "datareporting.policy.dataSubmissionEnabled": false,
  "dom.allow_scripts_to_close_windows": true,
  "dom.disable_open_during_load": false,
  "dom.ipc.processCount.webIsolated": 2,
}

/** Each program, and the arguments for a new profile with which it contacts no other host. */
export const ENGINES = {
  chromium: {
    program: "chromium",
    args: (profile) => [
      `--user-data-dir=${profile}`,
      "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
      ...["--disable-background-networking", "--no-proxy-server", "--no-sandbox", "--disable-gpu"],
      ...["--no-first-run", "--disable-popup-blocking", "--password-store=basic"],
      ...CHROMIUM_FLAGS,
    ],
  },
  firefox: {
    program: "firefox-esr",
    args(profile) {
      const line = ([name, value]) => `user_pref("${name}", ${value});\n`
      writeFileSync(join(profile, "user.js"), Object.entries(FIREFOX_SETTINGS).map(line).join(""))
      return ["--no-remote", "--profile", profile]
    },
  },
  webkit: { program: MINI_BROWSER ?? "MiniBrowser", args: () => [] },
}

/** Runs in each page. After a command that leaves, it waits until the page is shown again. */
function obey() {
  const control = new URLSearchParams(location.search).get("control")
  addEventListener("pageshow", async () => {
    for (let body = ""; ; ) {
      const response = await fetch(control, { method: "POST", body }).catch(() => undefined)
      body = ""
      if (!response) {
        await new Promise((resolve) => setTimeout(resolve, 100))
        continue
      }
      const { source, args, leaves } = await response.json()
      const call = async () => new Function(`return ${source}`)()(...args)
      if (leaves) return call()
      const failed = (error) => ({ error: `${error}\n${error?.stack}` })
      body = JSON.stringify(await call().then((value) => ({ value }), failed))
    }
  })
}

/** Each tab has its own port, since a browser opens only six connections to one. */
async function controlledTab(t, site) {
  let waiting
  let onResult
  const control = await listen(t, async (request, response) => {
    const result = await text(request).catch(() => "")
    waiting = response
    if (result) onResult(JSON.parse(result))
  })
  const isReady = () => waiting && !waiting.destroyed
  async function send(source, args, leaves) {
    await until(isReady)
    waiting.setHeader("access-control-allow-origin", "*")
    waiting.end(JSON.stringify({ source: `${source}`, args, leaves }))
    waiting = undefined
  }
  return {
    url: `${site}/?control=${control}`,
    isReady,
    /** Calls a function in the page, and returns its result. */
    async run(source, ...args) {
      const result = new Promise((resolve) => {
        onResult = resolve
      })
      await send(source, args, false)
      const { value, error } = await result
      if (error) throw new Error(error)
      return value
    },
    /** Calls a function that closes the page or navigates. */
    leave: (source, ...args) => send(source, args, true),
  }
}

/** Starts a program in a process group of its own, which `end` stops. */
function start(program, args, options) {
  const child = spawn(program, args, { stdio: "ignore", detached: true, ...options })
  const end = () => {
    process.off("exit", end)
    // Xvfb removes its socket only after SIGTERM.
    const signal = program === "Xvfb" ? "SIGTERM" : "SIGKILL"
    if (child.exitCode === null && child.signalCode === null) process.kill(-child.pid, signal)
  }
  process.once("exit", end)
  return { child, end }
}

/** Opens `count` tabs of one origin, whose global `lib` has the exports of the module `source`. */
export async function openTabs(t, { program, args }, count, source) {
  const script = await bundle(source, { format: "iife", globalName: "lib" })
  const html = `<script src="/lib.js"></script><script>(${obey})()</script>`
  const site = await listen(t, ({ url }, response) => {
    const isScript = url === "/lib.js"
    response.setHeader("content-type", `text/${isScript ? "javascript" : "html"}; charset=utf-8`)
    response.end(isScript ? script : html)
  })
  const tabs = await Promise.all(Array.from({ length: count }, () => controlledTab(t, site)))

  // Before the removal of the profile, to which the browser writes.
  const started = []
  t.after(() => {
    for (const { end } of started.reverse()) end()
  })
  const profile = temporaryFolder(t)
  const screen = ["-displayfd", "1", "-noreset", "-nolisten", "tcp", "-screen", "0", "800x600x24"]
  started.push(start("Xvfb", screen, { stdio: ["ignore", "pipe", "ignore"] }))
  const [display] = await once(createInterface({ input: started[0].child.stdout }), "line")
  const env = {
    PATH: process.env.PATH,
    HOME: profile,
    TMPDIR: profile,
    DISPLAY: `:${display}`,
    WEBKIT_DISABLE_COMPOSITING_MODE: "1",
  }
  started.push(start(program, [...args(profile), ...tabs.map(({ url }) => url)], { env }))
  // A busy machine can take minutes to start a browser, so the test's own timeout is the limit.
  while (!tabs.every((tab) => tab.isReady())) {
    t.signal.throwIfAborted()
    await new Promise((resolve) => setTimeout(resolve, 100))
  }
  return tabs
}
