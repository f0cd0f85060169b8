import assert from "node:assert/strict"
import { spawn } from "node:child_process"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import { mkdtempSync, readFileSync, rmSync, symlinkSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { test } from "node:test"
import { Headwater } from "headwater-client"
import { becomes, DIST, screenshot, setUp, shows, startBackend, until } from "./support.mjs"

const ADA = "ada:first"
/** This name begins with that of the first user. */
const ADAM = "adam:second"

const LINES = 1_000_000
const lineOf = (number) =>
  `\x1b[32m✓\x1b[0m step ${String(number).padEnd(7)} größer compiled in 0 s\n`

async function startService(t) {
  process.env.HEADWATER_ROOT_KEY = randomUUID()
  const { server, open } = await setUp(t, ["serve", "--auth", "--bucket", "logs"])
  const root = new Headwater(server.url, process.env.HEADWATER_ROOT_KEY)
  const { url } = await startBackend(t, [process.execPath, "dist/logs.js"], {
    STREAM_URL: server.url,
    STREAM_KEY: (await root.keys.create({ scopes: ["*:admin"] })).token,
    USERS: `${ADA} ${ADAM}`,
    PORT: "0",
  })
  const programs = mkdtempSync(join(tmpdir(), "headwater-logs-"))
  t.after(() => rmSync(programs, { recursive: true }))
  symlinkSync(process.env.HEADWATER_BINARY, join(programs, "headwater"))

  function ask(user, path, init = {}) {
    const headers = { authorization: `Basic ${btoa(user)}`, ...init.headers }
    return fetch(url + path, { ...init, headers, redirect: "manual" })
  }
  const jobs = async (user) => (await ask(user, "/jobs")).json()

  /** Runs a script as a job of Ada, in a process group of its own. */
  function run(name, script) {
    const PATH = `${programs}:${process.env.PATH}`
    const env = { PATH, LOGS_URL: url, LOGS_USER: ADA, RENEW_SECONDS: "1" }
    const options = { env, detached: true, stdio: ["pipe", "ignore", "pipe"] }
    const runner = spawn(join(DIST, "../logs/run"), [name, "bash", "-c", script], options)
    const signal = (kind) => process.kill(-runner.pid, kind)
    t.after(() => {
      try {
        signal("SIGKILL")
      } catch (error) {
        assert.equal(error.code, "ESRCH")
      }
    })
    let errors = ""
    runner.stderr.on("data", (chunk) => {
      errors += chunk
    })
    const code = once(runner, "exit").then(([code]) => code)
    const signalRunner = (kind) => runner.kill(kind)
    return { input: runner.stdin, signal, signalRunner, code, errors: () => errors }
  }

  async function outputOf(name) {
    const job = (await jobs(ADA)).find((job) => job.name === name)
    if (!job) return undefined
    const { headers } = await ask(ADA, `/jobs/${job.id}/download`)
    return (await fetch(headers.get("location"))).text()
  }
  return { server, url, open, ask, jobs, run, outputOf }
}

const screenOf = (page) => page.locator(".xterm-rows").innerText()
const sees = (page, text) => until(async () => (await screenOf(page)).includes(text))
const topStep = async (page) => Number(/step\s(\d+)/.exec(await screenOf(page))?.[1])

test("a log of 50 MB opens at its end, is followed, scrolled back and downloaded", async (t) => {
  const { server, url, open, run, outputOf } = await startService(t)
  const output = Buffer.from(Array.from({ length: LINES }, (_, index) => lineOf(index)).join(""))
  assert.ok(output.length >= 50e6)
  const build = run("build", "cat; exit 3")
  build.input.write(output)
  const killed = run("deploy", "echo started; cat")
  await becomes(() => outputOf("deploy"), "started\n")
  killed.signal("SIGKILL")

  const page = await open("about:blank")
  await page.context().setHTTPCredentials({ username: "ada", password: "first" })
  await page.goto(url)
  const status = (name) => `#jobs a:has-text("${name}") small`
  await shows(page, status("deploy"), "lost")
  await shows(page, status("build"), "running")
  const root = new Headwater(server.url, process.env.HEADWATER_ROOT_KEY)
  for await (const { streams } of root.bucket("logs").changes()) {
    if (streams.some(({ offset }) => Number(offset) === output.length)) break
  }

  await page.getByRole("link", { name: "build" }).click()
  await sees(page, `step ${LINES - 1}`)
  const shown = async () => Number(/last (\S+) MB/.exec(await page.textContent("#shown"))?.[1])
  await until(shown)
  const first = await shown()
  assert.ok(first < 2, `${first} MB`)
  build.input.write("Continue? ")
  await sees(page, "Continue?")
  await screenshot(page, "logs")

  // The scroll bar shows only under the mouse.
  await page.locator(".xterm-screen").hover()
  const slider = await page.locator(".scrollbar.vertical .slider").boundingBox()
  await page.mouse.move(slider.x + slider.width / 2, slider.y + slider.height / 2)
  await page.mouse.down()
  await page.mouse.move(slider.x + slider.width / 2, 0)
  await page.mouse.up()
  await until(async () => (await shown()) > 1.5 * first)
  // The view stays at the line that was the first, and now has lines above it.
  const lineBytes = output.length / LINES
  const formerFirst = LINES - (first * 1e6) / lineBytes
  await until(async () => Math.abs((await topStep(page)) - formerFirst) < 5000 / lineBytes + 2)
  const top = await topStep(page)
  await page.locator(".xterm-screen").hover()
  await page.mouse.wheel(0, -500)
  await until(async () => (await topStep(page)) < top)
  assert.ok(!(await screenOf(page)).includes("\ufffd"))

  build.input.end()
  assert.equal(await build.code, 3)
  await shows(page, status("build"), "exit 3")
  const [download] = await Promise.all([page.waitForEvent("download"), page.click("#download")])
  const whole = Buffer.concat([output, Buffer.from("Continue? ")])
  assert.ok(readFileSync(await download.path()).equals(whole))
})

test("a runner outlasts Ctrl-C, and one that was only paused is not lost for good", async (t) => {
  const { jobs, run, outputOf } = await startService(t)
  const statuses = async () => (await jobs(ADA)).map(({ status }) => status)
  const secrets = "printenv LOGS_USER STREAM_AUTH"
  const job = run("alive", `trap 'echo bye >&2; exit 9' INT; ${secrets}; echo ready; read`)
  await becomes(() => outputOf("alive"), "ready\n")
  job.signal("SIGSTOP")
  await becomes(statuses, ["lost"])
  job.signal("SIGCONT")
  await becomes(statuses, ["running"])
  job.signal("SIGINT")
  assert.equal(await job.code, 9)
  assert.deepEqual(await statuses(), ["exit 9"])
  assert.equal(await outputOf("alive"), "ready\nbye\n")
})

test("a runner ends if Ctrl-C kills its job at once", { timeout: 120_000 }, async (t) => {
  const { run, outputOf } = await startService(t)
  // The signal and the end of the job race, so one job would often pass by luck.
  for (let round = 0; round < 10; round++) {
    const job = run(`sleep-${round}`, "echo ready; exec sleep 600")
    await becomes(() => outputOf(`sleep-${round}`), "ready\n")
    job.signal("SIGINT")
    assert.equal(await job.code, 130)
  }
})

test("jobs that start or end during an outage get their exit codes", async (t) => {
  const { server, jobs, run, outputOf } = await startService(t)
  const job = run("build", "echo done; read; exit 3")
  await becomes(() => outputOf("build"), "done\n")
  let next
  await server.crash(async () => {
    job.input.end()
    next = run("deploy", "exit 4")
    await until(() => /reconnecting|cannot change/.test(job.errors()))
    await until(() => next.errors().includes("500"))
  })
  assert.deepEqual([await job.code, await next.code], [3, 4])
  const statuses = (await jobs(ADA)).map(({ status }) => status)
  assert.deepEqual(statuses, ["exit 4", "exit 3"])
})

test("a job does not pass for a success if a signal may have cut its output", async (t) => {
  const { jobs, run, outputOf } = await startService(t)
  const job = run("build", "cat <&0 & echo ready")
  await becomes(() => outputOf("build"), "ready\n")
  await until(() => job.signalRunner("SIGINT") && job.errors().includes("interrupted"))
  job.input.end()
  assert.equal(await job.code, 129)
  assert.equal((await jobs(ADA))[0].status, "exit 129")
})

test("a signal reaches the job once, and its output and lease go on while it cleans up", async (t) => {
  const { server, jobs, run, outputOf } = await startService(t)
  const logs = new Headwater(server.url, process.env.HEADWATER_ROOT_KEY).bucket("logs")
  const script = `exec node -e '
    for (const kind of ["SIGINT", "SIGTERM"]) process.on(kind, () => console.log(kind))
    process.stdin.resume().on("end", () => console.log("done"))
    process.exitCode = 7
    console.log("ready")'`
  async function interrupt(name, send, kind) {
    const job = run(name, script)
    await becomes(() => outputOf(name), "ready\n")
    job[send](kind)
    await becomes(() => outputOf(name), `ready\n${kind}\n`)
    const listed = async () => (await jobs(ADA)).find((job) => job.name === name)
    // Only a runner that still renews its lease creates it again.
    const lease = logs.stream(`ada.${(await listed()).id}.alive`)
    for (let round = 0; round < 2; round++) {
      await lease.delete()
      await becomes(async () => (await listed()).status, "running")
    }
    job.input.end()
    assert.equal(await job.code, 7)
    assert.equal(await outputOf(name), `ready\n${kind}\ndone\n`)
    assert.equal((await listed()).status, "exit 7")
    assert.doesNotMatch(job.errors(), /interrupted/)
  }
  await Promise.all([
    interrupt("kill", "signalRunner", "SIGTERM"),
    interrupt("group", "signal", "SIGTERM"),
    interrupt("ctrl-c", "signal", "SIGINT"),
  ])
})

test("a runner cannot take its log out of the bucket's retention rule", async (t) => {
  const { server, ask } = await startService(t)
  const send = (token, method, path, headers) =>
    fetch(server.url + path, { method, headers: { authorization: `Bearer ${token}`, ...headers } })
  const root = process.env.HEADWATER_ROOT_KEY
  await send(root, "PUT", "/-/retention-rule/logs", { "stream-retention": "max-bytes=1MiB" })
  const started = await ask(ADA, "/jobs", { method: "POST", body: "build" })
  const [, log, token] = (await started.text()).split(" ")
  const unlimited = { "content-type": "text/plain; charset=utf-8", "stream-retention": "none" }
  for (const [method, path, headers, status] of [
    ["PUT", `/${log}`, unlimited, 409],
    ["PUT", `/${log}/retention-rule`, unlimited, 403],
    ["PUT", `/${log}.alive`, { ...unlimited, "stream-forked-from": `/${log}` }, 403],
    ["DELETE", `/${log}`, {}, 403],
  ]) {
    assert.equal((await send(token, method, path, headers)).status, status, `${method} ${path}`)
  }
  const { headers } = await send(root, "HEAD", `/${log}`)
  assert.equal(headers.get("stream-retention"), "max-bytes=1MiB")
})

test("a user reaches no job of another, whatever the input", async (t) => {
  const { server, ask, jobs } = await startService(t)
  const start = (user, body, headers) => ask(user, "/jobs", { method: "POST", body, headers })
  async function startJob(user) {
    const [, log, token] = (await (await start(user, "build")).text()).split(" ")
    const client = new Headwater(server.url, token)
    const stream = client.stream(`/${log}`, { contentType: "text/plain" })
    await stream.setAttrs({ exit_code: "<b>" })
    await stream.close("secret")
    return { path: `/${log}`, client }
  }
  const { path } = await startJob(ADAM)
  const own = await startJob(ADA)
  const [{ id, status }, ...others] = await jobs(ADAM)
  assert.deepEqual([status, others, (await jobs(ADA)).length], ["ended", [], 1])

  for (const user of ["adam:first", "adam:", ":", "eve:"]) {
    assert.equal((await ask(user, "/jobs")).status, 401, user)
  }
  for (const name of ["", "*", "a:admin", "a *:admin", "a.alive", "../a", "a\n", "a".repeat(41)]) {
    assert.equal((await start(ADA, name)).status, 400, name)
  }
  assert.equal((await start(ADA, "build", { origin: "https://other.example" })).status, 403)
  for (const wrong of [`../adam.${id}`, `${id}/../adam.${id}`, `${id}.alive`, "*"]) {
    assert.equal((await ask(ADA, `/jobs/${encodeURIComponent(wrong)}/link`)).status, 404, wrong)
  }

  const { token } = await (await ask(ADA, `/jobs/${id}/link`)).json()
  for (const client of [own.client, new Headwater(server.url, token)]) {
    for (const attempt of [
      () => client.stream(path).read().next(),
      () => client.stream(path).append(["forged"]),
      () => client.stream(path).setAttrs({ exit_code: 0 }),
      () => client.stream(`${path}.alive`).create(),
      () => client.stream(path).fork(`${own.path}.alive`),
      () => client.bucket("logs").list().next(),
    ]) {
      await assert.rejects(attempt, { status: 403 }, String(attempt))
    }
  }
})
