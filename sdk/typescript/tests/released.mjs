// Runs the tests of the newest release, and the code of its README, against today's build:
//
//     HEADWATER_BINARY=… node tests/released.mjs
//
// With `--older`, it runs those of all earlier releases instead.
// A failure is a fault of the package, unless DIFFERENCES has its upgrade step.

import assert from "node:assert/strict"
import { execFileSync, spawnSync } from "node:child_process"
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs"
import { join } from "node:path"
import { startServer } from "../../../tests/support/server.mjs"
import { COMMITS } from "./releases.mjs"

/**
 * Each entry edits a released test as `step` tells applications to. `step` is an id in
 * docs/upgrade-steps.md. `edits` has pairs of old and new text.
 */
const DIFFERENCES = [
  {
    releases: ["2aac027"],
    file: "network.test.mjs",
    step: "multiplex",
    edits: [
      [
        "await proxied(t)\n  globalThis.document",
        "await proxied(t, { multiplex: false })\n  globalThis.document",
      ],
    ],
  },
  {
    releases: ["2c10673"],
    file: "documents-local-content.test.mjs",
    step: "document-close",
    edits: [['await assert.rejects(flushed, { name: "AbortError" })', "await flushed"]],
  },
  {
    releases: ["2c10673"],
    file: "documents-seeded.test.mjs",
    step: "document-close",
    edits: [
      ["=> this.errors.push(error)", '=> error.code === "UNSENT" || this.errors.push(error)'],
      ["keep, onError,", "keep, onError, closeTimeoutMs: 0,"],
    ],
  },
  {
    releases: ["2c10673"],
    file: "ai.test.mjs",
    step: "chat-question-order",
    edits: [
      [
        'await shows([first, second], "streaming", "2", "two")',
        `await shows([first], "streaming", "1", "one", "2", "two")
         await shows([second], "streaming", "2", "two")`,
      ],
    ],
  },
  {
    releases: ["2c10673"],
    file: "ai.test.mjs",
    step: "chat-question-order",
    edits: [
      [
        'await until(() => posts() === 4)\n    last.say("Go")',
        `last.say("Go")
         await until(() => tabs.every(({ messages }) => shown(messages)[1].endsWith("|Go")))`,
      ],
      ["[posts(), backend.waitingCalls], [4, []]", "backend.waitingCalls, []"],
    ],
  },
  {
    releases: ["1aee3da"],
    file: "chat-history.test.mjs",
    step: "chat-missed-change",
    edits: [
      [
        'question("2")])).status, 409)\n    const confirmed',
        `question("2")])).status, 200)
         await answer(backend, "two")
         await shows([chat], "ready", "1", "tool-confirm:yes", "2", "two")
         const confirmed`,
      ],
      [
        'await stores("tool-confirm:yes")\n    assert.equal((await post([...confirmed, question("2")])).status, 409)',
        `await stores("tool-confirm:yes", "2", "two")
         await post([...confirmed, question("3")])
         await answer(backend, "three")
         await stores("tool-confirm:yes", "2", "two", "3", "three")`,
      ],
    ],
  },
  {
    releases: ["1aee3da"],
    file: "chat-store.test.mjs",
    step: "chat-missed-change",
    edits: [
      [
        "409)\n  assert.equal((await respond(messages.slice(1))).status, 200)",
        '200)\n  assert.equal((await chats.load("chat"))[0].id, "r")',
      ],
      ['await drainAnswers(bucket)\n  await call("&announce=a/0")', "await drainAnswers(bucket)"],
      [
        '409)\n  assert.equal((await ask([{ ...QUESTION, id: "r" }])).status, 200)',
        '200)\n  assert.equal((await chats.load("chat"))[0].id, "r")',
      ],
    ],
  },
  {
    releases: ["1aee3da"],
    file: "chat-seeded.test.mjs",
    step: "chat-member-order",
    edits: [
      [
        "const DEVICES",
        `import { isDeepStrictEqual } from "node:util"
         const values = (messages) => JSON.parse(JSON.stringify(messages))
         const DEVICES`,
      ],
      [
        "JSON.stringify(chat.messages) === JSON.stringify(stored)",
        "isDeepStrictEqual(values(chat.messages), values(stored))",
      ],
      [
        "assert.equal(JSON.stringify(chat.messages), JSON.stringify(stored))",
        "assert.deepEqual(values(chat.messages), values(stored))",
      ],
    ],
  },
  {
    releases: ["0fbbb513"],
    file: "intermediaries.test.mjs",
    step: "catch-all-warning",
    edits: [
      [
        'await assert.rejects(stop(json, json), { code: "FOREIGN_RESPONSE" })',
        "await stop(json, json)",
      ],
      // That stop causes the one warning of the process, so the count has to begin earlier.
      ['  const warn = t.mock.method(console, "warn", () => {})\n', ""],
      ['import { test } from "node:test"', 'import { mock, test } from "node:test"'],
      ["const FAULTS", 'const warn = mock.method(console, "warn", () => {})\nconst FAULTS'],
    ],
  },
  {
    releases: ["1fee5651"],
    file: "append-spacing.test.mjs",
    step: "callers-sharing",
    edits: [["retryForMs: 0", "retryForMs: 0, multiplex: true"]],
  },
  {
    releases: ["1fee5651"],
    file: "append-spacing.test.mjs",
    step: "browser-spacing",
    edits: [["appendEvery(50, 9000)", "appendEvery(50, 250)"]],
  },
  {
    releases: ["1fee5651"],
    file: "state-support.mjs",
    step: "callers-sharing",
    edits: [["server.url, null, { fetch", 'server.url, "token", { fetch']],
  },
  {
    releases: ["1fee5651"],
    file: "state-shared-loads.test.mjs",
    step: "shared-loads",
    edits: [["server.url, null, options", 'server.url, "key", options']],
  },
  {
    releases: ["1fee5651", "4fb2b415", "ba53a018"],
    file: "projection.test.mjs",
    step: "projection-requests",
    edits: [["options.bootstrap ? 5 : 1", "options.bootstrap ? 4 : 1"]],
  },
  {
    releases: ["4fb2b415", "ba53a018"],
    file: "hook-queue.test.mjs",
    step: "limit-of-keys",
    edits: [["await setUp()", 'await setUp("--max-producers", "10000")']],
  },
  {
    releases: [
      "1aee3da",
      "cf5cecd",
      "002d36a6",
      "0fbbb513",
      "1fee5651",
      "4fb2b415",
      "ba53a018",
      "06790512",
    ],
    file: "documents-leaving.test.mjs",
    step: "no-response-warning",
    edits: [
      [
        "      assert.deepEqual([{ ...output }, await storedText()]",
        `      // The warning depends on how many attempts fit before the deadline.
      if (!isOnline) output.stderr = output.stderr.replace(/^headwater: no response .*\\n/, "")
      assert.deepEqual([{ ...output }, await storedText()]`,
      ],
    ],
  },
]

/** Each entry gives a released test the timing that today's test has. The assertions stay. */
const MENDS = [
  {
    releases: ["2c10673", "1aee3da"],
    file: "ai.test.mjs",
    edits: [
      [
        'for (const call of calls) call.say("a")\n    await shows([first, second], "streaming", "Hi", "a")\n    proxy.blocks',
        `calls[1].say("a")
         await shows([second], "streaming", "Hi", "a")
         calls[0].say("a")
         await shows([first, second], "streaming", "Hi", "a")
         proxy.blocks`,
      ],
      ["abortSignal.aborted)\n    await sleep(1000)", "abortSignal.aborted)"],
    ],
  },
  {
    releases: ["1aee3da"],
    file: "chat-store.test.mjs",
    // chat-load-time.mjs has this measurement, and runs without other load.
    edits: [[/^test\("the time of a load is linear.*?^\}\)\n/ms, ""]],
  },
  {
    releases: ["2c10673", "1aee3da", "cf5cecd", "002d36a6", "0fbbb513"],
    file: "documents-snapshots.test.mjs",
    edits: [
      // Today's test makes the same calls, and does not count the failovers of a slow machine.
      [/^ {2}for [^\n]*\n[^\n]*of 20 writers.*?^ {2}\}\n/ms, ""],
      ["of logs) await log.flush()", "of logs) await Promise.all([log.whenLoaded, log.flush()])"],
    ],
  },
]

const IS_OLDER = process.argv.includes("--older")
const PACKAGE = join(import.meta.dirname, "..")
const ROOT = join(PACKAGE, "../..")
/** Below the package, so that the tests import its build and its development dependencies. */
const COPIES = join(PACKAGE, ".cache/released", IS_OLDER ? "older" : "newest")
const TESTS = "sdk/typescript/tests"
const README = "sdk/typescript/README.md"
/** One test, as the formatter writes it. */
const TEST = /^( *)test\([^\n]*\{\n.*?^\1\}\)\n/gms

const read = (...parts) => readFileSync(join(...parts), "utf8")
const git = (...args) => execFileSync("git", args, { cwd: ROOT, maxBuffer: 1 << 26 })

function extract(release) {
  const folder = join(COPIES, release)
  // An interrupted run leaves its copy.
  rmSync(folder, { recursive: true, force: true })
  mkdirSync(folder, { recursive: true })
  // Some tests run the recipes of the manual.
  const input = git("archive", release, TESTS, README, "tests/support", "docs")
  execFileSync("tar", ["-x"], { cwd: folder, input })
  // A test of chats starts a backend with today's Python package.
  symlinkSync(join(ROOT, "sdk/python"), join(folder, "sdk/python"))
  // The tests of intermediaries use its proxy.
  symlinkSync(join(ROOT, "sdk/scenarios"), join(folder, "sdk/scenarios"))
  // Some tests import a module that the package does not export.
  symlinkSync(join(PACKAGE, "dist"), join(folder, "sdk/typescript/dist"))
  // It builds the released packages, which needs the repository.
  rmSync(join(folder, TESTS, "releases.mjs"), { force: true })
  symlinkSync(join(ROOT, TESTS, "releases.mjs"), join(folder, TESTS, "releases.mjs"))
  for (const { releases, file, edits } of [...DIFFERENCES, ...MENDS]) {
    if (!releases.includes(release)) continue
    let text = read(folder, TESTS, file)
    for (const [before, after] of edits) {
      const edited = text.replace(before, () => after)
      assert.ok(edited !== text, `${file} of ${release} lacks: ${before}`)
      text = edited
    }
    writeFileSync(join(folder, TESTS, file), text)
  }
  // On a busy machine, the mock backend would close an idle connection while a page reuses it.
  const backend = join(folder, TESTS, "chat-backend.mjs")
  if (existsSync(backend)) {
    const patient = "createServer({ keepAliveTimeout: 0 }, async"
    writeFileSync(backend, read(backend).replace("createServer(async", patient))
  }
  return folder
}

/** A helper without `openRoute` and the imports for it. A change of a proxy affects no package. */
const withoutProxy = (text) =>
  text
    .replace(/^export async function openRoute\(.*?^\}\n/ms, "")
    .replace(/^import .* from "(node:.*|.*\/proxy\.mjs)"\n/gm, "")

/** Whether today's tests have the helpers of this code. `support.mjs` calls only the constructor. */
function hasCurrentHelpers(folder, code) {
  const helpers = [...code.matchAll(/from "\.\/(.+)"/g)].map(([, name]) => name)
  return helpers.every((name) => {
    if (name === "support.mjs") return true
    const text = read(folder, TESTS, name)
    if (!existsSync(join(ROOT, TESTS, name))) return false
    const isSame = withoutProxy(text) === withoutProxy(read(ROOT, TESTS, name))
    return isSame && hasCurrentHelpers(folder, text)
  })
}

/**
 * Removes the tests that today's file has too, unless a definition or a helper differs.
 * Returns false if no test is left.
 */
function removeUnchanged(folder, file) {
  if (!existsSync(join(ROOT, TESTS, file))) return true
  const text = read(folder, TESTS, file)
  const todays = read(ROOT, TESTS, file)
  const definitions = text
    .replace(TEST, "\n\n")
    .split("\n\n")
    .map((paragraph) => paragraph.trim())
    .filter((paragraph) => !/^(import .*|(\/\/[^\n]*\n?)+|describe\([^\n]*)$/s.test(paragraph))
  const isInTodays = (code) => todays.includes(code)
  if (!definitions.every(isInTodays) || !hasCurrentHelpers(folder, text)) return true
  const changed = text.replace(TEST, (test) => (isInTodays(test) ? "" : test))
  writeFileSync(join(folder, TESTS, file), changed)
  return changed.search(TEST) >= 0
}

/** `readme.test.mjs` installs the package, which today's `readme.mjs` does too. */
function changedTests(folder) {
  return readdirSync(join(folder, TESTS))
    .filter((file) => file.endsWith(".test.mjs") && file !== "readme.test.mjs")
    .filter((file) => removeUnchanged(folder, file))
    .map((file) => join(folder, TESTS, file))
}

/** The program has to compile with today's types, and to print what its comments say. */
async function runReadme(folder) {
  const blocks = [...read(folder, README).matchAll(/^```ts\n(.*?)^```$/gms)]
  const program = blocks.map(([, text]) => text).join("\n")
  const expected = [...program.matchAll(/console\.log.* \/\/ (.*\n)/g)].map(([, line]) => line)
  const server = await startServer(process.env.HEADWATER_BINARY, ["dev"])
  writeFileSync(join(folder, "main.ts"), program.replaceAll("http://127.0.0.1:4437", server.url))
  const tsc = join(PACKAGE, "node_modules/.bin/tsc")
  const flags = ["--ignoreConfig", "--strict", "--skipLibCheck", "--module", "nodenext"]
  execFileSync(tsc, [...flags, "--rootDir", ".", "main.ts"], { cwd: folder, stdio: "inherit" })
  const options = { cwd: folder, encoding: "utf8", timeout: 120_000 }
  assert.equal(execFileSync(process.execPath, ["main.js"], options), expected.join(""))
  await server.stop()
}

process.on("exit", () => rmSync(COPIES, { recursive: true, force: true }))
const commits = Object.values(COMMITS)
const folders = (IS_OLDER ? commits.slice(0, -1) : commits.slice(-1)).map(extract)
for (const folder of folders) await runReadme(folder)
// A failed test can leave a reader that retries without end.
const flags = [
  "--test",
  "--test-force-exit",
  "--test-concurrency=4",
  "--test-timeout=300000",
  "--test-reporter=spec",
]
const files = folders.flatMap(changedTests)
console.log(`${files.length} files have released tests that differ from today's`)
// Without files, Node would search the whole repository for tests.
if (files.length > 0) {
  const { status } = spawnSync(process.execPath, [...flags, ...files], { stdio: "inherit" })
  process.exitCode = status ?? 1
}
const STEPS =
  read(ROOT, "docs/upgrade-steps.md") + read(ROOT, "docs/reference/older-upgrade-steps.md")
for (const { step } of DIFFERENCES) {
  const anchor = `<a id="${step}">`
  assert.ok(STEPS.includes(anchor), `no upgrade step has ${anchor}`)
}
