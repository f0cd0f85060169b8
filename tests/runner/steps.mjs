// The steps of `./test`. To add one, add a row to a group. The help, the order, `./test changed`
// and the jobs of the GitHub workflow follow from this table. `./test changed` always runs a new
// step, until inputs.mjs lists what it reads.

import { LINTS } from "./environment.mjs"
import { clientsOf, cratesOf, testsIn, topicsOf, typescriptTestsOf } from "./narrow.mjs"

/**
 * @import { Causes } from "./changes.mjs"
 *
 * @typedef {object} Row
 * @property {string} purpose
 * @property {number} seconds The usual processor time on a Xeon at 2 GHz, in `.ci/run` if that has
 *   the step. Longer steps start earlier.
 * @property {string | string[]} run Lines of Bash. `$WORKSPACE` stands for the flags of the Cargo
 *   build in use. The file `step` defines `need_history`.
 * @property {string[]} [needs] The steps that must pass first. `debug` gives the step any binary in
 *   `$HEADWATER_BINARY`, and `build` an optimised one.
 * @property {string[]} [programs] If one of them is missing, the step is skipped.
 * @property {(causes: Causes) => string[]} [narrow] Turns the changed files into the arguments
 *   `"$@"` of `run`, with which `./test changed` and `./test quick` run only a part of the step.
 * @property {"background" | "quiet" | "long" | "alone"} [load] A `background` step has a low
 *   priority, except in the group `default`. Only these run beside a `quiet` step, and none beside
 *   one that runs `alone`. A `long` step starts early, whatever its `seconds`.
 * @property {string[]} [writes] No other step reads or writes these folders at the same time.
 * @property {string[]} [reads]
 *
 * @typedef {Row & { name: string, group: string }} Step
 */

const AGENT_FAULTS = "tests/stores/run minio node --test tests/agents/faults.test.mjs"
const MINIO = ".cache/stores/bin/minio"
/** What a step reads if it calls Cargo. */
const CARGO = ["target"]
const PYTEST = ".venv/bin/pytest"
const PARALLEL = `${PYTEST} -n 4 --dist loadgroup`
/** A worker of xdist has threads, and so can get a network of its own only as root. */
const IN_OWN_NETWORKS = process.getuid?.() === 0 ? PARALLEL : PYTEST
/** The tests in `tests/docs` that have steps of their own. */
const OTHER_PAGES = ["contributing", "guides", "site"].map((name) => `tests/docs/test_${name}.py`)
/** Playwright's default browser. It takes a quarter less processor time than the whole Chromium. */
const HEADLESS_SHELL = '[ -n "$CHROMIUM" ] || export CHROMIUM=$(command -v chromium-headless-shell)'
const RUST_TESTS = "HEADWATER_BINARY=$TEST_PROGRAMS/headwater node tests/unit/run.mjs $WORKSPACE"
const IGNORED_TESTS = "cargo test --quiet $WORKSPACE --test it -- --ignored"
const CONFORMANCE = 'node tests/conformance/run.mjs --binary "$HEADWATER_BINARY"'
/** `sdk_typescript` covers what these tests use of the package. */
const OTHER_EXAMPLES = "editor|official-transport|orders|resumable"
const TRIAL_BINARY = "export HEADWATER_BINARY=$TEST_TARGET/trial/headwater"
/** Their tests link the libraries of the quick start. A further feature would compile them again. */
const MAIN_CRATES = "--profile trial --locked -p headwater-core -p headwater-server -p headwater"
const OLD_BINARY = [
  "HEADWATER_OLD_BINARY=$(scripts/build-released-version)",
  "export HEADWATER_OLD_BINARY",
]
const TLS_SCAN = "test_only_what_is_strong"
const TORTURE = '"$HEADWATER_BINARY" torture --seed "$RANDOM"'

/** @type {Record<string, Record<string, Row>>} */
const GROUPS = {
  preparation: {
    build: {
      purpose: "builds the release binary",
      seconds: 980,
      run: `cargo build --release --locked --bin headwater ${LINTS.join(" ")}`,
      writes: ["target"],
    },
    debug: {
      purpose: "builds the debug binary",
      seconds: 500,
      // With a test, so that the dependencies have the same features as in `compile`.
      run: "cargo build $WORKSPACE --bin headwater --test client",
      writes: ["target"],
    },
    trial_build: {
      purpose: "builds the binary of the quick start, unless it is up to date",
      seconds: 400,
      run: "cargo build --profile trial --locked",
      writes: ["target"],
    },
    compile: {
      purpose: "builds the Rust tests",
      seconds: 720,
      run: "cargo test $WORKSPACE --no-run",
      needs: ["debug"],
      load: "background",
      writes: ["target"],
    },
    suite: {
      purpose: "installs the conformance suite",
      seconds: 5,
      run: "scripts/setup-tests.sh conformance",
    },
    python_libraries: {
      purpose: "installs the Python libraries of the tests",
      seconds: 17,
      run: "scripts/setup-tests.sh python",
    },
    editors: {
      purpose: "installs Yjs, Loro and the official TypeScript client",
      seconds: 13,
      run: "scripts/setup-tests.sh editing",
    },
    reference_server: {
      purpose: "installs the official Node server",
      seconds: 6,
      run: "scripts/setup-tests.sh import",
    },
    minio: {
      purpose: "installs MinIO and SeaweedFS",
      seconds: 3,
      run: "scripts/setup-tests.sh minio",
    },
    azurite: {
      purpose: "installs Azurite",
      seconds: 30,
      run: "scripts/setup-tests.sh azurite",
    },
    helm: {
      purpose: "installs Helm and Compose",
      seconds: 1,
      run: "scripts/setup-tests.sh deploy",
    },
    linters: {
      purpose: "installs the linters",
      seconds: 8,
      run: "scripts/setup-tests.sh lint",
    },
    typescript_package: {
      purpose: "builds the TypeScript package",
      seconds: 13,
      run: "sdk/typescript/build",
      writes: ["sdk/typescript"],
    },
    console_libraries: {
      purpose: "installs the libraries of the console, and Playwright",
      seconds: 8,
      run: "console/install",
      needs: ["typescript_package"],
      writes: ["sdk/typescript"],
    },
    python_package: {
      purpose: "installs the Python package",
      seconds: 20,
      run: "sdk/python/install",
      writes: ["sdk/python"],
    },
    agent_frameworks: {
      purpose: "installs LangGraph and the OpenAI Agents SDK",
      seconds: 4,
      run: "tests/agents/install",
      needs: ["python_package"],
    },
  },

  // Parts of the steps below, for `./test`. They need only Rust, a C compiler and Node, and work on
  // macOS.
  default: {
    default_conformance: {
      purpose: "the public conformance suite passes on its base URL",
      seconds: 25,
      run: [TRIAL_BINARY, `${CONFORMANCE} --surface base`],
      needs: ["trial_build", "suite"],
      load: "quiet",
    },
    default_compile: {
      purpose: "builds the tests of the core, the server and the command line",
      seconds: 175,
      run: `cargo test ${MAIN_CRATES} --no-run`,
      needs: ["trial_build"],
      load: "background",
      writes: ["target"],
    },
    default_rust: {
      purpose: "those tests pass, among them crashes by kill -9",
      seconds: 715,
      run: `node tests/unit/run.mjs ${MAIN_CRATES} --default`,
      needs: ["default_compile"],
      reads: ["target"],
    },
  },

  // Parts of the steps below, for `./test quick`.
  quick: {
    quick_rust: {
      purpose: "the tests of each changed crate; of the slowest, those named after a changed file",
      seconds: 60,
      run: `${RUST_TESTS} --own -- "$@"`,
      needs: ["debug"],
      narrow: ({ files }) => files,
      writes: ["target"],
    },
    quick_conformance: {
      purpose: "the public conformance suite passes on its base URL",
      seconds: 15,
      run: `${CONFORMANCE} --surface base`,
      needs: ["debug", "suite"],
      load: "quiet",
    },
    quick_typescript: {
      purpose: "the TypeScript package passes the scenarios, and the tests of each changed topic",
      seconds: 90,
      run: [
        "ONLY=. sdk/scenarios/test typescript",
        "cd sdk/typescript",
        'tests=$(for topic; do find tests -maxdepth 1 -name "$topic*.test.mjs"; done)',
        '[ -z "$tests" ] || node --test --test-force-exit --test-reporter=dot $tests',
      ],
      needs: ["debug", "typescript_package"],
      narrow: topicsOf,
    },
    quick_python: {
      purpose: "the Python package passes the scenarios, and the tests of each changed topic",
      seconds: 60,
      run: [
        "ONLY=. sdk/scenarios/test python",
        "cd sdk/python",
        ".venv/bin/mypy --strict --cache-dir .cache src",
        'tests=$(for topic; do find tests -maxdepth 1 -name "test_$topic*.py"; done)',
        '[ -z "$tests" ] || .venv/bin/pytest -q -p no:cacheprovider $tests',
      ],
      needs: ["debug", "python_package"],
      narrow: topicsOf,
    },
  },

  checks: {
    fmt: {
      purpose: "the Rust code is formatted",
      seconds: 7,
      run: "cargo fmt --check",
    },
    clippy: {
      purpose: "Clippy and the compiler have had no warning while the Rust tests were built",
      seconds: 1,
      // Cargo repeats the warnings of the crates that are up to date.
      run: "cargo test --quiet $WORKSPACE --no-run 2>&1 | awk '{ print } END { exit (NR > 0) }'",
      needs: ["compile"],
      reads: CARGO,
    },
    lint: {
      purpose: "the scripts and the GitHub workflow pass their linters and type checks",
      seconds: 18,
      run: ["tests/lint/run", "actionlint"],
      needs: ["linters", "python_libraries"],
      programs: ["shellcheck", "actionlint"],
      reads: ["sdk/python", "sdk/typescript"],
    },
    deny: {
      purpose: "the dependencies have permitted licences and sources",
      seconds: 2,
      run: "cargo deny --locked check bans licenses sources",
      needs: ["linters"],
      programs: ["cargo-deny"],
    },
    runner: {
      purpose: "./test selects, schedules and ends its steps correctly",
      seconds: 3,
      run: "node --test --test-reporter=spec tests/runner/*.test.mjs",
    },
    support: {
      purpose: "a test fails if its server has logged a panic",
      seconds: 1,
      run: `${PYTEST} tests/support`,
      needs: ["python_libraries"],
    },
    bench: {
      purpose: "the benchmark harness works; measures nothing",
      seconds: 1,
      run: `${PYTEST} -c tests/pytest.ini bench/tests`,
      needs: ["python_libraries"],
    },
  },

  timing: {
    conformance: {
      purpose: "the public conformance suite passes, even with the settings that change reads",
      seconds: 50,
      run: [
        `[ -n "$TEST_HAS_DEFAULT" ] || ${CONFORMANCE} --surface base`,
        `${CONFORMANCE} --surface ds`,
        `${CONFORMANCE} --surface root`,
        `${CONFORMANCE} --settings`,
      ],
      needs: ["debug", "suite"],
      load: "quiet",
    },
    standbys: {
      purpose: "the suite passes on three nodes; its TTL tests allow for 500 ms",
      seconds: 24,
      run: `tests/stores/run minio ${PYTEST} tests/cluster/conformance.py`,
      needs: ["build", "suite", "minio", "python_libraries"],
      programs: [MINIO],
      load: "quiet",
    },
    abuse: {
      purpose: "healthy clients lose nothing beside slow, idle and hostile ones",
      seconds: 26,
      run: "tests/abuse/run --minutes 0.35 --idle 1500 --slow 300 --never 60",
      needs: ["build"],
      load: "quiet",
    },
    cache: {
      purpose: "a caching nginx serves no stale or foreign data",
      seconds: 2,
      run: `${PYTEST} tests/cache`,
      needs: ["debug", "python_libraries"],
      load: "quiet",
    },
    browsers: {
      purpose: "in browsers, stored content runs no script, and a page survives being offline",
      seconds: 30,
      run: `${IN_OWN_NETWORKS} tests/browsers`,
      needs: ["debug", "minio", "typescript_package", "python_libraries"],
      programs: [MINIO],
      load: "quiet",
    },
    machine: {
      purpose: "the server copes with full and removed disks, clock jumps and low memory",
      seconds: 35,
      run: `${PARALLEL} tests/machine`,
      needs: ["build", "python_libraries"],
      load: "quiet",
    },
    syscalls: {
      purpose: "a response follows its sync, even if system calls fail",
      seconds: 8,
      run: `${PYTEST} tests/syscalls`,
      needs: ["debug", "python_libraries"],
      load: "quiet",
    },
    neighbours: {
      purpose: "the load of one customer does not slow another",
      seconds: 8,
      run: `${PYTEST} tests/machine/neighbours.py`,
      needs: ["build", "python_libraries"],
      load: "alone",
    },
  },

  sdk: {
    sdk_typescript: {
      purpose: "the tests of the TypeScript package",
      seconds: 240,
      run: 'sdk/typescript/test "$@"',
      needs: ["debug", "typescript_package", "python_package"],
      narrow: typescriptTestsOf,
      reads: ["sdk/typescript"],
    },
    mocks: {
      purpose: "the TypeScript package works with stubs of msw and nock",
      seconds: 5,
      run: [
        "npm ci --prefix tests/mocks --ignore-scripts --prefer-offline --no-audit --no-fund",
        '"$PACKAGE_NODE" --test tests/mocks/*.test.mjs',
      ],
      needs: ["typescript_package"],
      reads: ["sdk/typescript"],
    },
    sdk_python: {
      purpose: "the tests of the Python package",
      seconds: 66,
      run: "sdk/python/test -rs",
      needs: ["debug", "python_package"],
      writes: ["sdk/python/.cache"],
    },
  },

  applications: {
    runtimes: {
      purpose: "the TypeScript package works on each runtime that its README names",
      seconds: 70,
      run: ["scripts/setup-tests.sh runtimes", "tests/runtimes/run"],
      needs: ["debug", "typescript_package"],
      // Otherwise it would wait for all readers of the package, and then run alone.
      load: "long",
      writes: ["sdk/typescript"],
    },
    collab: {
      purpose: "concurrent editors converge, and the guides' recipes and the Yjs provider work",
      seconds: 14,
      run: [
        'node tests/editing/collab.mjs --binary "$HEADWATER_BINARY"',
        "node --test tests/editing/participant.test.mjs tests/editing/recipes.test.mjs",
        "node --test tests/editing/document-recipes.test.mjs",
        "node --test tests/editing/tiptap-deploys.test.mjs",
        "node --test tests/editing/sharing.test.mjs",
        "node --test tests/editing/agent-recipes.test.mjs",
        // The official provider can go on retrying after its test, and so keep the process alive.
        "node --test --test-force-exit tests/editing/official-yjs.test.mjs",
      ],
      needs: ["debug", "editors", "typescript_package"],
      reads: ["sdk/typescript"],
    },
    offline: {
      purpose: "offline notes, pycrdt and the import of Yjs rooms work as the manual says",
      seconds: 12,
      run: [
        "node --test tests/editing/offline.test.mjs",
        "node --test tests/editing/pycrdt.test.mjs",
        "node --test tests/editing/migrating-yjs.test.mjs",
      ],
      needs: ["debug", "editors", "typescript_package", "python_libraries"],
      reads: ["sdk/typescript", "sdk/python"],
    },
    document_secrets: {
      purpose: "a secret leaves a Yjs or Loro document whose editors stay open, also in Chromium",
      seconds: 12,
      run: [HEADLESS_SHELL, "node --test tests/editing/secrets.test.mjs"],
      needs: ["debug", "editors", "typescript_package"],
      reads: ["sdk/typescript"],
    },
    streamdb: {
      purpose: "StreamDB starts from a snapshot, and equals a full replay in Node and Chromium",
      seconds: 20,
      run: [HEADLESS_SHELL, "node --test tests/editing/streamdb*.test.mjs"],
      needs: ["debug", "editors", "typescript_package"],
      reads: ["sdk/typescript"],
    },
    agents: {
      purpose: "the guide's LangGraph backend works with its page, and both packages share runs",
      seconds: 30,
      run: [
        HEADLESS_SHELL,
        "node --test tests/agents/langgraph.test.mjs",
        "node --test tests/agents/languages.test.mjs",
      ],
      needs: ["debug", "editors", "typescript_package", "agent_frameworks"],
      reads: ["sdk/typescript", "sdk/python"],
    },
    agent_faults: {
      purpose: "LangGraph's runs survive a deploy, kill -9, a frozen worker and a failover",
      seconds: 25,
      run: AGENT_FAULTS,
      needs: ["debug", "editors", "typescript_package", "agent_frameworks", "minio"],
      programs: [MINIO],
      reads: ["sdk/typescript", "sdk/python"],
    },
    editing: {
      purpose: "recorded editing sessions converge despite snapshots, retention and kills",
      seconds: 97,
      run: 'node tests/editing/run.mjs --binary "$HEADWATER_BINARY"',
      needs: ["debug", "editors", "typescript_package"],
      reads: ["sdk/typescript"],
    },
    examples: {
      purpose:
        "the examples build, and chats, logs, EventSource and closing pages work in Chromium",
      seconds: 110,
      run: `examples/test $(cd examples && ls tests/*.test.mjs | grep -vE '${OTHER_EXAMPLES}')`,
      needs: ["debug", "typescript_package", "python_package"],
      writes: ["sdk/typescript", "sdk/python/.cache", "examples"],
    },
    guides: {
      purpose: "the code in the guides is that of the examples, and these start",
      seconds: 3,
      run: `${IN_OWN_NETWORKS} tests/docs/test_guides.py`,
      needs: ["debug", "examples", "python_libraries"],
      reads: ["examples"],
    },
    console: {
      purpose: "the server has the current build of the console, and it works in Chromium",
      seconds: 75,
      run: [HEADLESS_SHELL, "WITHOUT_AXE=1 console/test"],
      needs: ["debug", "typescript_package", "console_libraries", "minio"],
      programs: [MINIO],
      reads: ["sdk/typescript"],
    },
    scenarios: {
      purpose: "all clients pass one table of failures",
      seconds: 330,
      run: [HEADLESS_SHELL, 'sdk/scenarios/test "$@"'],
      needs: ["debug", "compile", "typescript_package", "console_libraries", "python_package"],
      narrow: clientsOf,
      reads: ["sdk/typescript"],
    },
    state: {
      purpose: "the state handles of all packages agree despite kills, trims and a new version",
      seconds: 20,
      run: "node --test --test-reporter=spec tests/state/state.test.mjs",
      needs: ["debug", "compile", "typescript_package", "python_package"],
      reads: ["sdk/python", "sdk/typescript"],
    },
  },

  replication: {
    cluster: {
      purpose: "replicas, standbys and erasure work on an object store that fails",
      seconds: 390,
      run: [
        `tests/stores/run minio ${PYTEST} -n 8 --dist loadgroup "\${@:-tests/cluster}"`,
        "[ $# -eq 0 ] || exit 0",
        `tests/stores/run minio ${TORTURE} --durable-in s3://headwater --rounds 8 \\`,
        "  --round-ms 100..400 --takeover-after 1s",
        `tests/stores/run minio ${TORTURE} --durable-in s3://headwater --split --rounds 3 \\`,
        "  --round-ms 100..400 --takeover-after 1s --think-time 10ms",
      ],
      needs: ["build", "minio", "helm", "python_libraries"],
      narrow: testsIn("tests/cluster/"),
      programs: [MINIO],
    },
    split: {
      purpose: "a split keeps the state of its buckets on three stores, and clients lose nothing",
      seconds: 74,
      run: [
        `tests/stores/run minio ${PARALLEL} "\${@:-tests/split}"`,
        '[[ $# -eq 0 || "$*" = *test_state.py* ]] || exit 0',
        `tests/stores/run azurite ${PARALLEL} tests/split/test_state.py`,
        `tests/stores/run google ${PARALLEL} tests/split/test_state.py`,
      ],
      needs: [
        "debug",
        "compile",
        "editors",
        "minio",
        "azurite",
        "python_libraries",
        "typescript_package",
        "python_package",
      ],
      narrow: testsIn("tests/split/"),
      programs: [MINIO, "haproxy"],
      reads: ["sdk/typescript"],
    },
    stores: {
      purpose: "the object store client works on MinIO, moto, Azurite and a mock of Google",
      seconds: 46,
      run: [
        `tests/stores/run minio ${IGNORED_TESTS} contract::`,
        "MODEL_DURABLE_IN=s3://headwater/model tests/stores/run minio \\",
        '  "$TEST_PROGRAMS/headwater-model" run --cases 128',
        `tests/stores/run moto ${IGNORED_TESTS} torture::`,
        // Azurite has one thread, so the requests of one test would delay those of the others.
        `tests/stores/run azurite ${IGNORED_TESTS} --test-threads 1 contract::`,
        `tests/stores/run google ${IGNORED_TESTS} contract::copies`,
        `tests/stores/run minio ${PYTEST} tests/stores`,
      ],
      needs: ["debug", "compile", "minio", "azurite", "python_libraries"],
      programs: [MINIO],
      reads: ["target"],
    },
  },

  rust: {
    unit: {
      purpose: "the Rust tests; in `all`, those that the group `default` lacks",
      seconds: 240,
      run: `${RUST_TESTS} \${TEST_HAS_DEFAULT:+--beyond-default} -- "$@"`,
      needs: ["compile"],
      narrow: cratesOf,
      reads: CARGO,
    },
    programs: {
      purpose: "the Rust tests that need nginx, OpenSSL, Redis or util-linux",
      seconds: 4,
      // All ignored tests but those of `stores`, and a measurement.
      run: `${IGNORED_TESTS} --skip contract:: --skip torture:: --skip speed::`,
      needs: ["debug", "compile"],
      programs: ["nginx", "openssl", "prlimit", "redis-server", "script"],
      reads: ["target"],
    },
    torture: {
      purpose: "kill -9 loses no acknowledged message",
      seconds: 10,
      run: `${TORTURE} --rounds 10 --round-ms 200..900`,
      needs: ["debug"],
    },
  },

  compatibility: {
    stored_data: {
      purpose: "the directories, backups and stores of each release open, and new ones can be kept",
      seconds: 40,
      run: `tests/stores/run minio ${PARALLEL} tests/released/test_stored_data.py tests/released/test_freeze.py`,
      needs: ["debug", "minio", "typescript_package", "python_package", "python_libraries"],
      programs: [MINIO],
      reads: ["sdk/python", "sdk/typescript"],
    },
    begin_version: {
      purpose: "scripts/begin-version sets the next version in each file",
      seconds: 2,
      run: `${PYTEST} tests/released/test_begin_version.py`,
      needs: ["python_libraries"],
    },
  },

  integrations: {
    deploy: {
      purpose: "the deployment files work, without a container engine or a running systemd",
      seconds: 10,
      run: `${PYTEST} tests/deploy`,
      needs: ["debug", "helm", "python_libraries"],
    },
    python: {
      purpose: "the official Python client works",
      seconds: 11,
      run: `${PYTEST} tests/python`,
      needs: ["debug", "python_libraries"],
    },
    https: {
      purpose: "the official TypeScript client works over TLS",
      seconds: 1,
      run: 'node tests/editing/https.mjs --binary "$HEADWATER_BINARY"',
      needs: ["debug", "editors"],
    },
    webhooks: {
      purpose: "webhooks pass TLS and a proxy, and 1,000 recover through each package's receiver",
      seconds: 69,
      run: [
        `${PYTEST} tests/webhooks`,
        "tests/stores/run minio node --test --test-reporter=spec tests/webhooks/*.test.mjs",
      ],
      needs: [
        "debug",
        "compile",
        "minio",
        "typescript_package",
        "python_package",
        "python_libraries",
      ],
      programs: [MINIO],
      load: "long",
      reads: ["sdk/python", "sdk/typescript"],
    },
    import: {
      purpose:
        "the reference server answers alike; streams are copied from it and a mock of Ursula",
      seconds: 14,
      run: ["node --test tests/import/*.test.mjs", `${PYTEST} tests/import`],
      needs: ["debug", "reference_server", "python_libraries"],
    },
    injection: {
      purpose: "stored content forges no events or parts, and SSE libraries resume after a cut",
      seconds: 14,
      run: [
        "scripts/setup-tests.sh injection",
        `${PYTEST} tests/injection`,
        "node --test tests/injection/cut-events.test.mjs",
      ],
      needs: ["debug", "python_libraries"],
    },
    identity: {
      purpose: "the tokens of identity providers are accepted",
      seconds: 11,
      run: [
        "scripts/setup-tests.sh identity",
        `${PYTEST} tests/identity`,
        "node --test tests/identity/sign-in.test.mjs",
      ],
      needs: ["debug", "python_libraries"],
    },
    tls: {
      purpose: "new certificates and stalled handshakes keep no client out",
      seconds: 5,
      run: `${PARALLEL} tests/tls -k 'not ${TLS_SCAN}'`,
      needs: ["debug", "python_libraries"],
    },
    openapi: {
      purpose: "request bodies, a generated client and the console's types match OpenAPI",
      seconds: 16,
      run: ["scripts/setup-tests.sh openapi", `${PYTEST} tests/openapi`],
      needs: ["debug", "python_libraries"],
    },
  },

  manual: {
    site: {
      purpose: "the pages build into a site, whose links and search work",
      seconds: 4,
      run: ["scripts/setup-tests.sh site", `${PYTEST} tests/docs/test_site.py`],
      needs: ["python_libraries"],
    },
    docs: {
      purpose: "the commands in the pages work",
      seconds: 78,
      run: `${IN_OWN_NETWORKS} --ignore ${OTHER_PAGES.join(" --ignore ")} "\${@:-tests/docs}"`,
      narrow: testsIn("tests/docs/", OTHER_PAGES),
      needs: [
        "debug",
        "suite",
        "minio",
        "python_libraries",
        "typescript_package",
        "python_package",
      ],
    },
  },

  // Slow checks, which few changes can break. scripts/test-release runs them.
  release: {
    all_seeds: {
      purpose: "the Rust tests on the release build, with all seeds and all injected bugs",
      seconds: 770,
      run: ["unset QUICK", RUST_TESTS],
      needs: ["compile"],
      reads: CARGO,
    },
    blocking_scenarios: {
      purpose: "the blocking clients of Python and Rust pass all scenarios",
      seconds: 120,
      run: ["unset QUICK", "sdk/scenarios/test python rust"],
      needs: ["debug", "compile", "typescript_package", "python_package"],
      reads: ["sdk/typescript"],
    },
    long_torture: {
      purpose: "50 further rounds of kill -9 lose no acknowledged message",
      seconds: 51,
      run: `${TORTURE} --rounds 50 --round-ms 200..900`,
      needs: ["debug"],
    },
    aged: {
      purpose: "each operation works on a store that is a year old, on a disk and on MinIO",
      seconds: 44,
      run: `${PYTEST} tests/aged`,
      needs: ["build", "minio", "python_libraries"],
      programs: ["faketime", MINIO],
    },
    state_bench: {
      purpose: "the benchmark of event sourcing works; measures nothing",
      seconds: 10,
      run: "bench/state/test",
      needs: ["debug", "typescript_package", "python_package"],
      reads: ["sdk/python", "sdk/typescript"],
    },
    api_reference: {
      purpose: "each public member of a package has a comment, and its types can be imported",
      seconds: 20,
      run: [
        "scripts/setup-tests.sh reference",
        `${PARALLEL} tests/reference/test_reference.py::Packages`,
      ],
      needs: ["typescript_package", "python_libraries"],
      reads: ["sdk/typescript"],
    },
    macos: {
      purpose: "all Rust code type-checks for macOS",
      seconds: 290,
      run: "scripts/check-macos",
      load: "background",
    },
    trial: {
      purpose: "the README's first build passes the suite, and says that it is not optimised",
      seconds: 70,
      run: [TRIAL_BINARY, `${PYTEST} tests/docs/trial.py`, CONFORMANCE],
      needs: ["trial_build", "suite", "python_libraries"],
      load: "quiet",
    },
    portable: {
      purpose: "the suite and the crash test pass without the calls that only Linux has",
      seconds: 80,
      run: [
        "export HEADWATER_TEST_PORTABLE=1",
        CONFORMANCE,
        `${TORTURE} --rounds 15 --round-ms 200..900`,
      ],
      needs: ["debug", "suite"],
      load: "quiet",
    },
    agent_faults_full: {
      purpose: "200 threads of LangGraph get their three answers through the same faults",
      seconds: 150,
      run: `FULL_SIZE=1 ${AGENT_FAULTS}`,
      needs: ["debug", "editors", "typescript_package", "agent_frameworks", "minio"],
      programs: [MINIO],
      // A worker that stops has two seconds to pause twenty runs.
      load: "quiet",
      reads: ["sdk/typescript", "sdk/python"],
    },
    processor_time: {
      purpose: "a waiting server is idle, and the cost of requests, chats and the console is flat",
      seconds: 16,
      run: [
        "cargo test --quiet $WORKSPACE --test raw -- --ignored --test-threads 1 processor_time::",
        "node --test --test-reporter=spec sdk/typescript/tests/chat-load-time.mjs",
        "CHROMIUM=$(command -v chromium) node --test --test-reporter=spec console/tests/fast-tail.mjs",
      ],
      needs: ["build", "compile", "typescript_package", "console_libraries"],
      programs: ["chromium"],
      load: "alone",
    },
    packages: {
      purpose: "each package installs and runs without a network",
      seconds: 100,
      run: [
        "cargo package --quiet --workspace --locked --no-verify --allow-dirty \\",
        "  --exclude headwater-fuzz --exclude headwater-model --exclude headwater-sim \\",
        "  --exclude wallet",
        `${PYTEST} tests/packages`,
      ],
      needs: [
        "build",
        "minio",
        "python_libraries",
        "suite",
        "typescript_package",
        "python_package",
      ],
      programs: [MINIO],
      reads: [...CARGO, "sdk/typescript", "sdk/python"],
    },
    engines: {
      purpose: "the deployment files work in Docker, Podman, Compose, systemd and Kubernetes",
      seconds: 450,
      run: ["need_history", "tests/engines/run"],
      needs: ["build", "python_libraries"],
      load: "quiet",
      reads: CARGO,
    },
    other_examples: {
      purpose: "the editor, the orders and the chats with other transports work in Chromium",
      seconds: 55,
      run: `examples/test $(cd examples && ls tests/*.test.mjs | grep -E '${OTHER_EXAMPLES}')`,
      needs: ["debug", "typescript_package", "python_package"],
      writes: ["sdk/typescript", "sdk/python/.cache", "examples"],
    },
    openai_agents: {
      purpose: "the guide's runs work with the OpenAI Agents SDK",
      seconds: 12,
      run: "node --test tests/agents/openai.test.mjs",
      needs: ["debug", "editors", "typescript_package", "agent_frameworks"],
      reads: ["sdk/typescript", "sdk/python"],
    },
    providers: {
      purpose: "the packages of OpenAI and Anthropic build valid requests from repaired chats",
      seconds: 41,
      run: ["scripts/setup-tests.sh providers", "node --test tests/providers/prompts.test.mjs"],
      needs: ["debug", "typescript_package"],
      reads: ["sdk/typescript"],
    },
    api_site: {
      purpose: "the site has the references of TypeDoc, pdoc and rustdoc",
      seconds: 120,
      run: `${PARALLEL} tests/reference --deselect reference/test_reference.py::Packages`,
      needs: ["site", "api_reference", "python_libraries"],
      reads: [...CARGO, "sdk/typescript"],
    },
    react_18: {
      purpose: "the hooks pass their tests with React 18",
      seconds: 20,
      run: "tests/peers/run react@18",
      needs: ["debug", "typescript_package"],
      reads: ["sdk/typescript"],
    },
    peers: {
      purpose: "the TypeScript package works with the oldest and the newest version of each peer",
      seconds: 400,
      run: "tests/peers/run",
      needs: ["debug", "typescript_package", "python_package"],
      reads: ["sdk/typescript"],
    },
    accessibility: {
      purpose: "the console works in the whole Chromium, and axe finds no violation in its views",
      seconds: 94,
      run: "console/test",
      needs: ["debug", "typescript_package", "console_libraries", "minio"],
      programs: [MINIO],
      reads: ["sdk/typescript"],
    },
    proxies: {
      purpose: "clients survive a restart behind nginx, HAProxy, Caddy and Apache",
      seconds: 57,
      run: `${PYTEST} tests/proxies`,
      needs: ["debug", "editors", "python_libraries"],
      load: "quiet",
    },
    stock: {
      purpose: "stock HTTP clients get each message, directly and behind four proxies",
      seconds: 39,
      run: ["scripts/setup-tests.sh stock", `${PYTEST} tests/stock`],
      needs: ["debug", "python_libraries"],
    },
    acme: {
      purpose: "certificates are issued and renewed",
      seconds: 26,
      run: `${PARALLEL} tests/acme`,
      needs: ["debug", "python_libraries"],
    },
    npm_install: {
      purpose: "npm installs the TypeScript package from a path and from git, as its README says",
      seconds: 70,
      run: "node --test --test-force-exit --test-reporter=spec sdk/typescript/tests/readme.mjs",
      needs: ["debug", "typescript_package"],
      reads: ["sdk/typescript"],
    },
    schemathesis: {
      purpose: "the requests that Schemathesis derives from the OpenAPI document get its responses",
      seconds: 140,
      run: "tests/openapi/run",
      needs: ["debug", "python_libraries"],
    },
    tls_scan: {
      purpose: "testssl.sh finds no weakness",
      seconds: 45,
      run: `${PYTEST} tests/tls -k ${TLS_SCAN}`,
      needs: ["debug", "python_libraries"],
    },
    alerts: {
      purpose: "each alert rule fires when it should",
      seconds: 62,
      run: `${PYTEST} tests/alerts`,
      needs: ["debug", "python_libraries"],
    },
    contributing: {
      purpose: "the commands for contributors work",
      seconds: 26,
      run: `${IN_OWN_NETWORKS} tests/docs/test_contributing.py`,
      needs: ["debug", "compile", "python_libraries", "typescript_package"],
      reads: CARGO,
    },
    doc_tests: {
      purpose: "the Rust code in doc comments works",
      seconds: 35,
      run: "cargo test --quiet $WORKSPACE --doc",
      needs: ["compile"],
      reads: CARGO,
    },
    documented_programs: {
      purpose: "the previous release's manual, examples and READMEs work with today's code",
      seconds: 400,
      run: ["need_history", "tests/released/programs"],
      needs: [
        "debug",
        "suite",
        "minio",
        "python_libraries",
        "typescript_package",
        "python_package",
      ],
      programs: [MINIO, "chromium"],
      reads: ["sdk/python", "sdk/typescript"],
    },
    names: {
      purpose: "the changelog has each flag, route, error code and metric that is gone",
      seconds: 5,
      run: ["need_history", ...OLD_BINARY, `${PYTEST} tests/released/names.py`],
      needs: ["debug", "python_libraries"],
      writes: ["target/released"],
    },
    rolling_upgrade: {
      purpose: "an upgrade from the previous release and a rollback lose no request",
      seconds: 24,
      run: [
        '[ -n "$HEADWATER_OLD_BINARY" ] || need_history',
        ...OLD_BINARY,
        `tests/stores/run minio ${PYTEST} tests/cluster/upgrade.py`,
      ],
      writes: ["target/released"],
      needs: ["debug", "minio", "python_libraries"],
      programs: [MINIO],
    },
    rust_dependencies: {
      purpose: "the Rust crates work under an old and a new lock file, with each provider for TLS",
      seconds: 500,
      run: ["need_history", "sdk/rust/test-dependencies"],
      needs: ["debug"],
    },
    interfaces_bench: {
      purpose: "each task of bench/interfaces/run works on each side; measures nothing",
      // Nearly all of it is the first build of the rival's server and of the Rust worker.
      seconds: 400,
      run: "bench/interfaces/test",
      needs: ["debug", "linters", "python_libraries", "typescript_package"],
      programs: ["nginx", "redis-server"],
      reads: ["sdk/python", "sdk/typescript"],
    },
    runs_bench: {
      purpose: "bench/runs works for both packages; measures nothing",
      seconds: 5,
      run: "bench/runs/run --questions 2 --runs 2 --tokens 2 --rounds 1",
      needs: ["debug", "typescript_package", "python_package"],
      reads: ["sdk/python", "sdk/typescript"],
    },
    pool_bench: {
      purpose: "each row of bench/pool works on each side; measures nothing",
      seconds: 40,
      run: "bench/pool/test",
      needs: ["debug", "linters", "minio", "python_libraries", "typescript_package"],
      programs: ["redis-server"],
      reads: ["sdk/python", "sdk/typescript"],
    },
    sessions: {
      purpose: "200 sessions in a pool store each step once despite kills, freezes and a failover",
      seconds: 19,
      run: `tests/stores/run minio ${PARALLEL} tests/sessions`,
      needs: ["debug", "minio", "typescript_package", "python_package", "python_libraries"],
      programs: [MINIO],
      reads: ["sdk/python", "sdk/typescript"],
    },
    alarms: {
      purpose: "10,000 alarms ring through kills, a failover, a split and a clock that is set back",
      seconds: 90,
      run: `tests/stores/run minio ${PARALLEL} tests/alarms`,
      needs: ["debug", "minio", "python_libraries"],
      programs: ["faketime", MINIO],
    },
    customers: {
      purpose: "the jobs of 2,000 customers run in order despite kills, a failover and a split",
      seconds: 180,
      run: `tests/stores/run minio ${PYTEST} tests/customers`,
      needs: ["debug", "minio", "typescript_package", "python_package", "python_libraries"],
      programs: [MINIO],
      reads: ["sdk/python", "sdk/typescript"],
    },
    backlog: {
      purpose: "a pool gets through 100,000 jobs despite a rate limit, bad messages and kills",
      seconds: 55,
      run: "node --test --test-reporter=spec tests/backlog/backlog.test.mjs",
      needs: ["debug", "typescript_package", "python_package"],
      reads: ["sdk/python", "sdk/typescript"],
    },
    outbox: {
      purpose: "the guide's outbox in PostgreSQL loses and repeats no event despite kills",
      seconds: 20,
      run: ["scripts/setup-tests.sh outbox", ".cache/outbox/bin/pytest tests/outbox"],
      needs: ["debug"],
      programs: ["pg_ctlcluster"],
    },
    wsgi: {
      purpose: "the blocking Python client works in the forked workers of uWSGI and gunicorn",
      seconds: 60,
      run: ["scripts/setup-tests.sh wsgi", ".cache/wsgi/bin/pytest tests/wsgi"],
      needs: ["debug"],
    },
    wallet: {
      purpose: "the wallet equals a model despite latency, dropped requests and kill -9",
      seconds: 120,
      run: "cargo test --quiet $WORKSPACE --test service -- --ignored",
      needs: ["compile"],
      reads: CARGO,
    },
    ursula: {
      purpose: "streams are copied from two real versions of Ursula, which answer as the mock does",
      // Converted from a faster machine. Nearly all of it is the first build of both versions.
      seconds: 1000,
      run: "tests/import/real_ursula.py",
      needs: ["debug", "minio"],
      programs: [MINIO],
    },
  },
}

/** @type {Step[]} */
export const STEPS = Object.entries(GROUPS).flatMap(([group, rows]) =>
  Object.entries(rows).map(([name, row]) => ({ name, group, ...row })),
)

/** What `./test` runs. */
export const DEFAULT = STEPS.filter(({ group }) => group === "default")

/** Those from which `./test quick` selects. */
export const QUICK = STEPS.filter(({ group }) => group === "quick")

/** Those from which `./test changed` selects. */
export const THOROUGH = STEPS.filter(
  ({ group }) => !["preparation", "default", "quick"].includes(group),
)

/** What `./test all` runs besides the group `default`. */
export const ALL = THOROUGH.filter(({ group }) => group !== "release")
