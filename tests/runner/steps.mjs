// The steps of `./test`. To add one, add a row to a group. The help, the order, `./test changed`
// and the jobs of the GitHub workflow follow from this table.

import { clientsOf, documentTestsOf, exampleTestsOf, topicsOf } from "./narrow.mjs"

/**
 * @typedef {object} Row
 * @property {string} purpose
 * @property {number} seconds The usual processor time on a Xeon at 2 GHz, in `.ci/run` if that has
 *   the step. Longer steps start earlier.
 * @property {string | string[]} run Lines of Bash. `$WORKSPACE` stands for the flags of the Cargo
 *   build in use. The file `step` defines `unittest` and `need_history`.
 * @property {string[]} [needs] The steps that must pass first. `debug` gives the step any binary in
 *   `$HEADWATER_BINARY`, and `build` an optimised one.
 * @property {string[]} [programs] If one of them is missing, the step is skipped.
 * @property {Pattern[]} [paths] A change of these files selects the step. So does a change of a
 *   page whose path one of them has in quotes. Outside the group `release`, a step also has the
 *   paths of the steps that it needs.
 * @property {Pattern[]} [except] Paths of the needed steps that do not select this one. Name
 *   `PROGRAM` only for a slow step, and keep in `paths` the code that no other step runs.
 * @property {Pattern[]} [lints] These select the step too, but do not count as tested by it.
 * @property {(causes: Cause[]) => string[]} [narrow] The arguments `"$@"` of `run`, with which
 *   `./test changed` runs only a part of the step.
 * @property {"spare" | "background" | "quiet" | "long" | "alone"} [load] A `background` step has a
 *   low priority, except in the group `default`. A `spare` one starts first, and gets only the time
 *   that all others leave. Only these run beside a `quiet` step, and none beside one that runs
 *   `alone`. A `long` step starts early, whatever its `seconds`.
 * @property {string[]} [writes] No other step reads or writes these folders at the same time.
 * @property {string[]} [reads]
 *
 * @typedef {string | RegExp} Pattern A string is the beginning of a path.
 * @typedef {{ path: string, reader?: string }} Cause A changed file, and the test that reads it.
 * @typedef {Row & { name: string, group: string }} Step
 */

const MINIO = ".cache/stores/bin/minio"
const RUST = /\.rs$|Cargo\.(toml|lock)$/
const PAGE = /\.md$/
const SERVER = "crates/server/src"
/** The sources of the binary. */
const PROGRAM = /^(crates\/(?!testing\/)[^/]+|sdk\/rust)\/(src\/|assets\/|build\.rs|Cargo\.toml)/
/** The crates that `headwater serve` does not call. */
const NOT_SERVER = /^(crates\/(linearizability|load-generator|plain-http|torture)|sdk\/rust)\//
const CLUSTER_HELPERS = /^tests\/cluster\/(?!test_|conformance|upgrade)/
/** A Rust test compares their versions with that of the binary. */
const VERSIONED = /^(deploy\/.*\/Chart\.yaml|sdk\/\w+\/(pyproject\.toml|package\.json))$/
const PACKAGE_FIXTURES = /^tests\/released\/data\/.*\/packages/
const DRIVERS = /^sdk\/\w+\/tests\/(driver|json-lines|operations)/
/** What a step reads if it calls Cargo. */
const CARGO = ["target"]
const UNOPTIMISED_TESTS = '[ -n "$RUSTC_WRAPPER" ] || export RUSTC_WRAPPER=$PWD/tests/unit/rustc'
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
      run: "cargo build --release --locked --bin headwater",
      paths: [PROGRAM],
      writes: ["target"],
    },
    debug: {
      purpose: "builds the debug binary",
      seconds: 500,
      // With a test, so that the dependencies have the same features as in `compile`.
      run: "cargo build $WORKSPACE --bin headwater --test client",
      paths: [PROGRAM],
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
      run: [UNOPTIMISED_TESTS, "cargo test $WORKSPACE --no-run"],
      needs: ["debug"],
      load: "background",
      writes: ["target"],
    },
    suite: {
      purpose: "installs the conformance suite",
      seconds: 5,
      run: "scripts/setup-tests.sh conformance",
      paths: ["tests/conformance/package"],
    },
    python_libraries: {
      purpose: "installs the Python libraries of the tests",
      seconds: 17,
      run: "scripts/setup-tests.sh python",
      paths: ["tests/python/requirements.txt"],
    },
    editors: {
      purpose: "installs Yjs, Loro and the official TypeScript client",
      seconds: 13,
      run: "scripts/setup-tests.sh editing",
      paths: ["tests/editing/package"],
    },
    reference_server: {
      purpose: "installs the official Node server",
      seconds: 6,
      run: "scripts/setup-tests.sh import",
      paths: ["tests/import/package"],
    },
    minio: {
      purpose: "installs MinIO and SeaweedFS",
      seconds: 3,
      run: "scripts/setup-tests.sh minio",
      paths: [/^tests\/stores\/(?!test_|package)/],
    },
    azurite: {
      purpose: "installs Azurite",
      seconds: 30,
      run: "scripts/setup-tests.sh azurite",
      paths: ["tests/stores/package"],
    },
    helm: {
      purpose: "installs Helm and Compose",
      seconds: 1,
      run: "scripts/setup-tests.sh deploy",
      paths: ["tests/deploy/conda-packages.txt"],
    },
    linters: {
      purpose: "installs the linters",
      seconds: 8,
      run: "scripts/setup-tests.sh lint",
      paths: [/^tests\/lint\/(conda-)?package/],
    },
    typescript_package: {
      purpose: "builds the TypeScript package",
      seconds: 13,
      run: "sdk/typescript/build",
      paths: [/^sdk\/typescript\/(src\/|build|package|tsconfig)/],
      writes: ["sdk/typescript"],
    },
    console_libraries: {
      purpose: "installs the libraries of the console, and Playwright",
      seconds: 8,
      run: "console/install",
      needs: ["typescript_package"],
      paths: [/^console\/(install|package)/],
      writes: ["sdk/typescript"],
    },
    python_package: {
      purpose: "installs the Python package",
      seconds: 20,
      run: "sdk/python/install",
      paths: [/^sdk\/python\/(src\/|install|pyproject)/, "tests/python/requirements.txt"],
      writes: ["sdk/python"],
    },
    agent_frameworks: {
      purpose: "installs LangGraph and the OpenAI Agents SDK",
      seconds: 4,
      run: "tests/agents/install",
      needs: ["python_package"],
      paths: [/^tests\/agents\/(install|requirements)/, "tests/python/requirements.txt"],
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
      run: `node tests/unit/run.mjs ${MAIN_CRATES}`,
      needs: ["default_compile"],
      reads: ["target"],
    },
  },

  // Parts of the steps below, for `./test quick`.
  quick: {
    quick_rust: {
      purpose: "the tests of each changed crate; of the slowest, those named after a changed file",
      seconds: 60,
      run: [UNOPTIMISED_TESTS, `${RUST_TESTS} --own -- "$@"`],
      needs: ["debug"],
      paths: ["crates/", "examples/wallet/", "sdk/rust/"],
      narrow: (causes) => causes.map(({ path }) => path),
      writes: ["target"],
    },
    quick_conformance: {
      purpose: "the public conformance suite passes on its base URL",
      seconds: 15,
      run: `${CONFORMANCE} --surface base`,
      needs: ["debug", "suite"],
      paths: ["Cargo.lock", "Cargo.toml"],
      except: [NOT_SERVER],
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
      except: [PROGRAM],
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
      except: [PROGRAM],
      narrow: topicsOf,
    },
  },

  checks: {
    fmt: {
      purpose: "the Rust code is formatted",
      seconds: 7,
      run: "cargo fmt --check",
      paths: ["rustfmt.toml"],
      lints: [RUST],
    },
    clippy: {
      purpose: "Clippy has no warning",
      seconds: 600,
      // With its own folder, no other call of Cargo waits for it.
      run: [
        "cargo clippy --workspace --features headwater/otel --locked --all-targets \\",
        '  --target-dir "$TEST_TARGET/clippy" -- -D warnings',
      ],
      paths: ["clippy.toml"],
      lints: [RUST],
      load: "spare",
    },
    lint: {
      purpose: "the scripts and the GitHub workflow pass their linters and type checks",
      seconds: 18,
      run: ["tests/lint/run", "actionlint"],
      needs: ["linters", "python_libraries"],
      programs: ["shellcheck", "actionlint"],
      paths: ["tests/lint/", ".github/", "biome.json", "ruff.toml", ".gitignore"],
      lints: [/\.(py|sh|m?[jt]sx?)$/, /(^|\/)[^./]+$/],
      reads: ["sdk/python", "sdk/typescript"],
    },
    deny: {
      purpose: "the dependencies have permitted licences and sources",
      seconds: 2,
      run: "cargo deny --locked check bans licenses sources",
      needs: ["linters"],
      programs: ["cargo-deny"],
      paths: ["deny.toml"],
      lints: [/Cargo\.(toml|lock)$/],
    },
    runner: {
      purpose: "./test selects, schedules and ends its steps correctly",
      seconds: 3,
      run: "node --test --test-reporter=spec tests/runner/*.test.mjs",
      paths: [/^test$/, "tests/runner/", "tests/unit/", ".github/"],
    },
    support: {
      purpose: "a test fails if its server has logged a panic",
      seconds: 1,
      run: "unittest tests/support",
      paths: ["tests/support/test_"],
    },
    bench: {
      purpose: "the benchmark harness works; measures nothing",
      seconds: 1,
      run: "unittest bench/tests",
      paths: [/^bench\/(?!README)/],
    },
  },

  timing: {
    conformance: {
      purpose: "the public conformance suite passes, even with the settings that change reads",
      seconds: 50,
      run: [CONFORMANCE, `${CONFORMANCE} --settings`],
      needs: ["debug", "suite"],
      paths: ["tests/conformance/"],
      except: [NOT_SERVER],
      load: "quiet",
    },
    standbys: {
      purpose: "the suite passes on three nodes; its TTL tests allow for 500 ms",
      seconds: 24,
      run: "tests/stores/run minio python3 -m unittest discover -v -s tests/cluster -p conformance.py",
      needs: ["build", "suite", "minio"],
      programs: [MINIO],
      paths: ["tests/cluster/conformance.py", CLUSTER_HELPERS, "tests/conformance/"],
      except: [NOT_SERVER],
      load: "quiet",
    },
    abuse: {
      purpose: "healthy clients lose nothing beside slow, idle and hostile ones",
      seconds: 26,
      run: "tests/abuse/run --minutes 0.35 --idle 1500 --slow 300 --never 60",
      needs: ["build"],
      paths: ["tests/abuse/"],
      except: [NOT_SERVER],
      load: "quiet",
    },
    cache: {
      purpose: "a caching nginx serves no stale or foreign data",
      seconds: 2,
      run: "unittest tests/cache",
      needs: ["debug"],
      paths: ["tests/cache/"],
      except: [NOT_SERVER],
      load: "quiet",
    },
    browsers: {
      purpose: "stored content runs no script in Chromium, Firefox and WebKit",
      seconds: 19,
      run: "tests/support/run tests/browsers",
      needs: ["debug", "minio"],
      programs: [MINIO],
      paths: [CLUSTER_HELPERS, "tests/browsers/"],
      except: [NOT_SERVER],
      load: "quiet",
    },
    machine: {
      purpose: "the server copes with full and removed disks, clock jumps and low memory",
      seconds: 35,
      run: "tests/support/run tests/machine",
      needs: ["build"],
      paths: ["tests/machine/"],
      except: [NOT_SERVER],
      load: "quiet",
    },
    aged: {
      purpose: "each operation works on a store that is a year old, on a disk and on MinIO",
      seconds: 44,
      run: "unittest tests/aged",
      needs: ["build", "minio"],
      programs: ["faketime", MINIO],
      paths: ["tests/aged/", "bench/aged"],
      except: [NOT_SERVER],
    },
    syscalls: {
      purpose: "a response follows its sync, even if system calls fail",
      seconds: 8,
      run: "unittest tests/syscalls",
      needs: ["debug"],
      paths: ["tests/syscalls/"],
      except: [NOT_SERVER],
      load: "quiet",
    },
    neighbours: {
      purpose: "the load of one customer does not slow another",
      seconds: 8,
      run: "unittest tests/machine -p neighbours.py",
      needs: ["build"],
      paths: ["tests/machine/neighbours.py"],
      except: [NOT_SERVER],
      load: "alone",
    },
  },

  sdk: {
    sdk_typescript: {
      purpose: "the tests of the TypeScript package",
      seconds: 240,
      run: "sdk/typescript/test",
      needs: ["debug", "typescript_package", "python_package"],
      paths: [
        "sdk/typescript/",
        PACKAGE_FIXTURES,
        "package.json",
        "sdk/scenarios/tests/proxy.mjs",
        /^docs\/(clients|users)\.md$/,
      ],
      except: [NOT_SERVER],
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
      paths: ["tests/mocks/", "sdk/typescript/src/"],
      reads: ["sdk/typescript"],
    },
    sdk_python: {
      purpose: "the tests of the Python package",
      seconds: 66,
      run: "sdk/python/test -rs",
      needs: ["debug", "python_package"],
      paths: [
        "sdk/python/",
        PACKAGE_FIXTURES,
        "sdk/typescript/tests/chat-repairs.json",
        "sdk/typescript/tests/chat-turns.json",
        "examples/agent/",
        "examples/orders/projection.py",
      ],
      except: [NOT_SERVER],
      writes: ["sdk/python/.cache"],
    },
  },

  applications: {
    state_bench: {
      purpose: "the benchmark of event sourcing works; measures nothing",
      seconds: 10,
      run: "bench/event_sourcing/test",
      needs: ["debug", "typescript_package", "python_package"],
      paths: ["bench/state", "bench/event_sourcing/", "sdk/python/bench/state.py"],
      except: [NOT_SERVER],
      reads: ["sdk/python", "sdk/typescript"],
    },
    runtimes: {
      purpose: "the TypeScript package works on each runtime that its README names",
      seconds: 70,
      run: ["scripts/setup-tests.sh runtimes", "tests/runtimes/run"],
      needs: ["debug", "typescript_package"],
      paths: [
        "tests/runtimes/",
        `${SERVER}/http/access/`,
        `${SERVER}/pipeline`,
        "sdk/scenarios/tests/proxy.mjs",
        "sdk/typescript/tests/support.mjs",
      ],
      except: [PROGRAM],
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
      paths: [
        "tests/editing/",
        "tests/agents/guide.mjs",
        "docs/guides/agent-runs.md",
        "docs/guides/tanstack-ai.md",
        "examples/ag-ui/",
      ],
      except: [NOT_SERVER],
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
      paths: [
        "tests/editing/",
        "docs/guides/offline.md",
        "docs/migrating.md",
        "examples/yjs-python/",
      ],
      except: [NOT_SERVER],
      reads: ["sdk/typescript", "sdk/python"],
    },
    streamdb: {
      purpose: "StreamDB starts from a snapshot, and equals a full replay in Node and Chromium",
      seconds: 20,
      run: [HEADLESS_SHELL, "node --test tests/editing/streamdb*.test.mjs"],
      needs: ["debug", "editors", "typescript_package"],
      paths: ["tests/editing/", "sdk/scenarios/tests/proxy.mjs"],
      except: [NOT_SERVER],
      reads: ["sdk/typescript"],
    },
    agents: {
      purpose: "the guide's LangGraph backend survives races, stops and kills",
      seconds: 22,
      run: "node --test tests/agents/langgraph.test.mjs",
      needs: ["debug", "editors", "typescript_package", "agent_frameworks"],
      paths: ["tests/agents/", "docs/guides/agent-runs.md", "examples/ag-ui/"],
      except: [NOT_SERVER],
      reads: ["sdk/typescript", "sdk/python"],
    },
    editing: {
      purpose: "recorded editing sessions converge despite snapshots, retention and kills",
      seconds: 97,
      run: 'node tests/editing/run.mjs --binary "$HEADWATER_BINARY"',
      needs: ["debug", "editors", "typescript_package"],
      paths: ["tests/editing/", /^tests\/data\/.*\.gz$/],
      except: [NOT_SERVER],
      reads: ["sdk/typescript"],
    },
    examples: {
      purpose:
        "the examples build, and chats, logs, EventSource and closing pages work in Chromium",
      seconds: 110,
      run: [
        `[ $# -gt 0 ] || set -- $(cd examples && ls tests/*.test.mjs | grep -vE '${OTHER_EXAMPLES}')`,
        'examples/test "$@"',
      ],
      needs: ["debug", "typescript_package", "python_package"],
      paths: [/^examples\/(?!wallet)/, `${SERVER}/api/handlers/static_files`],
      except: [PROGRAM],
      narrow: exampleTestsOf,
      writes: ["sdk/typescript", "sdk/python/.cache", "examples"],
    },
    guides: {
      purpose: "the code in the guides is that of the examples, and these start",
      seconds: 3,
      run: "tests/support/run tests/docs test_guides.",
      needs: ["debug", "examples"],
      paths: [
        "tests/docs/terminal.py",
        /^sdk\/(python|typescript)\/src\//,
        "tests/docs/test_guides.py",
        /^examples\/(?!tests)/,
        /^docs\/guides\/(ai-|board|documents|events|logs|sharing)/,
      ],
      except: [PROGRAM],
      reads: ["examples"],
    },
    console: {
      purpose: "the server has the current build of the console, and it works in Chromium",
      seconds: 75,
      run: [HEADLESS_SHELL, "WITHOUT_AXE=1 console/test"],
      needs: ["debug", "typescript_package", "console_libraries", "minio"],
      programs: [MINIO],
      paths: ["console/", "crates/server/console/"],
      except: [NOT_SERVER],
      reads: ["sdk/typescript"],
    },
    scenarios: {
      purpose: "all clients pass one table of failures",
      seconds: 330,
      run: [HEADLESS_SHELL, 'sdk/scenarios/test "$@"'],
      needs: ["debug", "compile", "typescript_package", "console_libraries", "python_package"],
      paths: ["sdk/scenarios/", DRIVERS, "sdk/rust/src/", "crates/server/console/"],
      except: [NOT_SERVER],
      narrow: clientsOf,
      reads: ["sdk/typescript"],
    },
    state: {
      purpose: "the state handles of all packages agree despite kills, trims and a new version",
      seconds: 20,
      run: "node --test --test-reporter=spec tests/state/state.test.mjs",
      needs: ["debug", "compile", "typescript_package", "python_package"],
      paths: ["tests/state/", "sdk/rust/tests/driver/state.rs", "sdk/rust/src/"],
      except: [NOT_SERVER],
      reads: ["sdk/python", "sdk/typescript"],
    },
  },

  replication: {
    cluster: {
      purpose: "replicas, standbys and erasure work on an object store that fails",
      seconds: 390,
      run: [
        "tests/stores/run minio tests/support/run --jobs 8 tests/cluster",
        `tests/stores/run minio ${TORTURE} --durable-in s3://headwater --rounds 8 \\`,
        "  --round-ms 100..400 --takeover-after 1s",
        `tests/stores/run minio ${TORTURE} --durable-in s3://headwater --split --rounds 3 \\`,
        "  --round-ms 100..400 --takeover-after 1s --think-time 10ms",
      ],
      needs: ["build", "minio", "helm", "python_libraries"],
      programs: [MINIO],
      paths: ["crates/cli/tests/golden/", "tests/cluster/", "tests/deploy/rendering.py", "deploy/"],
    },
    split: {
      purpose: "a split keeps the state of its buckets on three stores, and clients lose nothing",
      seconds: 74,
      run: [
        "tests/stores/run minio tests/support/run tests/split",
        "tests/stores/run azurite tests/support/run tests/split test_state.",
        "tests/stores/run google tests/support/run tests/split test_state.",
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
      programs: [MINIO, "haproxy"],
      paths: ["tests/split/", CLUSTER_HELPERS, "deploy/clusters/", DRIVERS],
      except: ["crates/load-generator/"],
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
        "tests/stores/run minio python3 -m unittest discover -v -s tests/stores",
      ],
      needs: ["debug", "compile", "minio", "azurite", "python_libraries"],
      programs: [MINIO],
      paths: [
        "crates/cli/tests/it/torture.rs",
        "crates/torture/",
        "crates/plain-http/",
        "crates/testing/model/",
        CLUSTER_HELPERS,
        "tests/stores/",
        "crates/store-client/",
        "crates/replication/src/",
      ],
      except: [PROGRAM],
      reads: ["target"],
    },
  },

  rust: {
    unit: {
      purpose: "the Rust tests; QUICK=1 shortens the longest",
      seconds: 770,
      run: `${RUST_TESTS} -- "$@"`,
      needs: ["compile"],
      paths: [
        "crates/",
        "examples/wallet/",
        "sdk/rust/",
        "tests/unit/",
        "tests/injection/cases",
        PACKAGE_FIXTURES,
        VERSIONED,
      ],
      narrow: (causes) => causes.map(({ path, reader }) => (reader ? `module:${reader}` : path)),
      reads: CARGO,
    },
    programs: {
      purpose: "the Rust tests that need nginx, OpenSSL, Redis or util-linux",
      seconds: 4,
      // All ignored tests but those of `stores`, and a measurement.
      run: `${IGNORED_TESTS} --skip contract:: --skip torture:: --skip speed::`,
      needs: ["debug", "compile"],
      programs: ["nginx", "openssl", "prlimit", "redis-server", "script"],
      paths: [/^crates\/[^/]+\/tests\//],
      reads: ["target"],
    },
    torture: {
      purpose: "kill -9 loses no acknowledged message",
      seconds: 61,
      run: `${TORTURE} --rounds 60 --round-ms 200..900`,
      needs: ["debug"],
      except: ["crates/load-generator/", "sdk/rust/"],
    },
  },

  compatibility: {
    stored_data: {
      purpose: "the directories, backups and stores of each release open, and new ones can be kept",
      seconds: 40,
      run: "tests/stores/run minio tests/support/run tests/released test_stored_data. test_freeze.",
      needs: ["debug", "minio", "typescript_package", "python_package"],
      programs: [MINIO],
      paths: ["tests/released/", /^sdk\/\w+\/tests\/write.stored.data/, CLUSTER_HELPERS],
      reads: ["sdk/python", "sdk/typescript"],
    },
    begin_version: {
      purpose: "scripts/begin-version sets the next version in each file",
      seconds: 2,
      run: "unittest tests/released -p test_begin_version.py",
      paths: ["scripts/begin-version", "tests/released/test_begin_version.py", VERSIONED],
    },
  },

  integrations: {
    deploy: {
      purpose: "the deployment files work, without a container engine or a running systemd",
      seconds: 10,
      run: "unittest tests/deploy",
      needs: ["debug", "helm", "python_libraries"],
      paths: ["tests/deploy/", "deploy/", ".dockerignore"],
    },
    python: {
      purpose: "the official Python client works",
      seconds: 11,
      run: ".venv/bin/python -m pytest -q -rs -p no:cacheprovider tests/python",
      needs: ["debug", "python_libraries"],
      paths: [/^tests\/python\/.*\.py$/],
      except: [NOT_SERVER],
    },
    https: {
      purpose: "the official TypeScript client works over TLS",
      seconds: 1,
      run: 'node tests/editing/https.mjs --binary "$HEADWATER_BINARY"',
      needs: ["debug", "editors"],
      paths: [/^tests\/editing\/(https|credentials)/],
      except: [NOT_SERVER],
    },
    webhooks: {
      purpose: "webhooks pass TLS and a proxy, and 1,000 recover through each package's receiver",
      seconds: 69,
      run: [
        "unittest tests/webhooks",
        "tests/stores/run minio node --test --test-reporter=spec tests/webhooks/*.test.mjs",
      ],
      needs: ["debug", "compile", "minio", "typescript_package", "python_package"],
      programs: [MINIO],
      paths: [
        DRIVERS,
        "sdk/rust/src/",
        /^sdk\/scenarios\/tests\/(context|proxy)/,
        "tests/support/proxy.py",
        "tests/webhooks/",
        /^(sdk|crates)\/.*\/src\/.*(wake|subscription|webhook)/,
      ],
      except: [NOT_SERVER],
      load: "long",
      reads: ["sdk/python", "sdk/typescript"],
    },
    import: {
      purpose:
        "the reference server answers alike; streams are copied from it and a mock of Ursula",
      seconds: 14,
      run: ["node --test tests/import/*.test.mjs", "unittest tests/import"],
      needs: ["debug", "reference_server"],
      paths: ["tests/import/", "tests/support/ursula_mock.py"],
    },
    injection: {
      purpose: "stored content forges no events or parts, and SSE libraries resume after a cut",
      seconds: 14,
      run: [
        "scripts/setup-tests.sh injection",
        ".venv/bin/python -m unittest discover -v -s tests/injection",
        "node --test tests/injection/cut-events.test.mjs",
      ],
      needs: ["debug", "python_libraries"],
      paths: ["tests/injection/"],
      except: [NOT_SERVER],
    },
    identity: {
      purpose: "the tokens of identity providers are accepted",
      seconds: 11,
      run: [
        "scripts/setup-tests.sh identity",
        "unittest tests/identity",
        "node --test tests/identity/sign-in.test.mjs",
      ],
      needs: ["debug"],
      paths: ["tests/identity/"],
      except: [NOT_SERVER],
    },
    tls: {
      purpose: "new certificates and stalled handshakes keep no client out",
      seconds: 5,
      run: `tests/support/run --skip ${TLS_SCAN} tests/tls`,
      needs: ["debug"],
      paths: ["tests/tls/", `${SERVER}/common/certificates`, `${SERVER}/net`],
      except: [PROGRAM],
    },
    openapi: {
      purpose: "request bodies and a generated client match the OpenAPI document",
      seconds: 16,
      run: ".venv/bin/python -m unittest discover -v -s tests/openapi",
      needs: ["debug", "python_libraries"],
      paths: ["tests/openapi/"],
      except: [NOT_SERVER],
    },
  },

  manual: {
    site: {
      purpose: "the pages build into a site, whose links and search work",
      seconds: 4,
      run: ["scripts/setup-tests.sh site", "tests/support/run tests/docs test_site."],
      paths: [PAGE, /^docs\/.*\.(png|svg)$/, "scripts/site", /^tests\/docs\/(test_site|search)/],
    },
    api_reference: {
      purpose: "each public member of a package has a comment, and its types can be imported",
      seconds: 20,
      run: [
        "scripts/setup-tests.sh reference",
        "tests/support/run tests/reference test_reference.Packages",
      ],
      needs: ["typescript_package"],
      paths: ["tests/reference/", "sdk/typescript/src/", "sdk/python/src/"],
      reads: ["sdk/typescript"],
    },
    docs: {
      purpose: "the commands in the pages work",
      seconds: 63,
      run: [
        "tests/support/run --skip test_contributing. --skip test_guides. --skip test_site. \\",
        '  tests/docs "$@"',
      ],
      needs: ["debug", "suite", "minio", "python_libraries", "typescript_package"],
      paths: [
        "tests/browsers/browsers.py",
        "tests/support/ursula_mock.py",
        /^tests\/docs\/(?!test_contributing|test_guides|test_site|search)/,
        /^(README|SECURITY|docs\/.*)\.md$/,
        "deploy/clusters/",
      ],
      narrow: documentTestsOf,
    },
  },

  // Slow checks of an environment or of the previous release, which few changes can break.
  release: {
    macos: {
      purpose: "all Rust code type-checks for macOS",
      seconds: 290,
      run: "scripts/check-macos",
      paths: ["scripts/check-macos", "crates/os/", "crates/cli/src/platform"],
      load: "background",
    },
    trial: {
      purpose: "the README's first build passes the suite, and says that it is not optimised",
      seconds: 70,
      run: [TRIAL_BINARY, "unittest tests/docs -p trial.py", CONFORMANCE],
      needs: ["trial_build", "suite"],
      paths: ["crates/cli/build.rs", "tests/docs/trial.py"],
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
      paths: ["crates/os/", "crates/format/src/disk"],
      load: "quiet",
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
      paths: [
        /\/(processor_time\.rs|chat-load-time\.mjs|fast-tail\.mjs)$/,
        `${SERVER}/net`,
        "sdk/typescript/src/ai/",
        "console/src/views/stream/",
      ],
      load: "alone",
    },
    packages: {
      purpose: "each package installs and runs without a network",
      seconds: 100,
      run: [
        "cargo package --quiet --workspace --locked --no-verify --allow-dirty \\",
        "  --exclude headwater-fuzz --exclude headwater-model --exclude headwater-sim \\",
        "  --exclude wallet",
        "unittest tests/packages",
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
      paths: [
        "deploy/headwater",
        /^deploy\/.*Dockerfile/,
        "tests/docs/terminal.py",
        "LICENSE",
        "tests/packages/",
        "scripts/package",
        "deploy/debian/",
        "deploy/npm/",
        "docs/guides/testing.md",
      ],
      reads: [...CARGO, "sdk/typescript", "sdk/python"],
    },
    engines: {
      purpose: "the deployment files work in Docker, Podman, Compose, systemd and Kubernetes",
      seconds: 450,
      run: ["need_history", "tests/engines/run"],
      needs: ["build"],
      paths: [
        "tests/engines/",
        /^deploy\/(?!clusters|npm)/,
        "scripts/package",
        "tests/packages/production.py",
      ],
      load: "quiet",
      reads: CARGO,
    },
    other_examples: {
      purpose: "the editor, the orders and the chats with other transports work in Chromium",
      seconds: 55,
      run: `examples/test $(cd examples && ls tests/*.test.mjs | grep -E '${OTHER_EXAMPLES}')`,
      needs: ["debug", "typescript_package", "python_package"],
      paths: [
        /^examples\/(?!agent|tests\/(channels|chat|event-source|logs|page-exit))/,
        /^sdk\/typescript\/(src\/|package)/,
      ],
      writes: ["sdk/typescript", "sdk/python/.cache", "examples"],
    },
    openai_agents: {
      purpose: "the guide's runs work with the OpenAI Agents SDK",
      seconds: 12,
      run: "node --test tests/agents/openai.test.mjs",
      needs: ["debug", "editors", "typescript_package", "agent_frameworks"],
      paths: ["tests/agents/", "docs/guides/agent-runs.md"],
      reads: ["sdk/typescript", "sdk/python"],
    },
    providers: {
      purpose: "the packages of OpenAI and Anthropic build valid requests from repaired chats",
      seconds: 41,
      run: ["scripts/setup-tests.sh providers", "node --test tests/providers/prompts.test.mjs"],
      needs: ["debug", "typescript_package"],
      paths: [
        "tests/providers/",
        /^sdk\/typescript\/src\/ai\/(repair|item-ids|chunks|async-tools)/,
        "sdk/python/src/headwater_client/_ai/",
        "docs/guides/pydantic-ai.md",
      ],
      reads: ["sdk/typescript"],
    },
    api_site: {
      purpose: "the site has the references of TypeDoc, pdoc and rustdoc",
      seconds: 120,
      run: "tests/support/run --skip test_reference.Packages tests/reference",
      needs: ["site", "api_reference"],
      paths: ["scripts/site", "tests/reference/"],
      reads: [...CARGO, "sdk/typescript"],
    },
    react_18: {
      purpose: "the hooks pass their tests with React 18",
      seconds: 20,
      run: "tests/react-18/run",
      needs: ["debug", "typescript_package"],
      paths: ["tests/react-18/", /^sdk\/typescript\/(src\/(react|state\/)|tests\/hook-)/],
      writes: ["sdk/typescript"],
    },
    accessibility: {
      purpose: "the console works in the whole Chromium, and axe finds no violation in its views",
      seconds: 94,
      run: "console/test",
      needs: ["debug", "typescript_package", "console_libraries", "minio"],
      programs: [MINIO],
      paths: ["console/"],
      reads: ["sdk/typescript"],
    },
    proxies: {
      purpose: "clients survive a restart behind nginx, HAProxy, Caddy and Apache",
      seconds: 57,
      run: "unittest tests/proxies",
      needs: ["debug", "editors"],
      paths: [
        "tests/cache/test_cut_responses.py",
        /^tests\/editing\/(backlog|restart|this-machine)\.mjs$/,
        "tests/proxies/",
        "tests/support/cut_reads.py",
        "tests/support/proxy.py",
        `${SERVER}/config/trusted_proxies`,
        `${SERVER}/net`,
      ],
      load: "quiet",
    },
    stock: {
      purpose: "stock HTTP clients get each message, directly and behind four proxies",
      seconds: 39,
      run: ["scripts/setup-tests.sh stock", "unittest tests/stock"],
      needs: ["debug", "python_libraries"],
      paths: [
        "tests/stock/",
        "tests/support/cut_reads.py",
        "tests/support/proxy.py",
        "tests/data/svelte",
        `${SERVER}/http/response/`,
        `${SERVER}/api/handlers/sse`,
        `${SERVER}/api/handlers/bootstrap`,
      ],
    },
    acme: {
      purpose: "certificates are issued and renewed",
      seconds: 26,
      run: "tests/support/run tests/acme",
      needs: ["debug"],
      paths: ["tests/acme/", `${SERVER}/common/certificates`, `${SERVER}/net`],
    },
    npm_install: {
      purpose: "npm installs the TypeScript package from a path and from git, as its README says",
      seconds: 70,
      run: "node --test --test-force-exit --test-reporter=spec sdk/typescript/tests/readme.mjs",
      needs: ["debug", "typescript_package"],
      paths: [/^sdk\/typescript\/(README|build|package|tsconfig|tests\/readme)/, "package.json"],
      reads: ["sdk/typescript"],
    },
    schemathesis: {
      purpose: "the requests that Schemathesis derives from the OpenAPI document get its responses",
      seconds: 140,
      run: "tests/openapi/run",
      needs: ["debug", "python_libraries"],
      paths: [
        "tests/openapi/run",
        `${SERVER}/api/handlers/openapi`,
        `${SERVER}/api/route`,
        `${SERVER}/api/table`,
      ],
    },
    tls_scan: {
      purpose: "testssl.sh finds no weakness",
      seconds: 45,
      run: `tests/support/run tests/tls ${TLS_SCAN}`,
      needs: ["debug"],
      paths: ["tests/tls/", `${SERVER}/common/certificates`, `${SERVER}/net`],
    },
    alerts: {
      purpose: "each alert rule fires when it should",
      seconds: 62,
      run: "unittest tests/alerts",
      needs: ["debug"],
      paths: [
        `${SERVER}/common/metrics`,
        "tests/alerts/",
        "crates/cli/assets/",
        `${SERVER}/api/handlers/metrics`,
      ],
    },
    contributing: {
      purpose: "the commands for contributors work",
      seconds: 26,
      run: "tests/support/run tests/docs test_contributing.",
      needs: ["debug", "compile", "python_libraries", "typescript_package"],
      paths: [
        "tests/docs/terminal.py",
        "tests/docs/test_contributing.py",
        /^bench\/(?!README|tests)/,
      ],
      reads: CARGO,
    },
    doc_tests: {
      purpose: "the Rust code in doc comments works",
      seconds: 35,
      run: [UNOPTIMISED_TESTS, "cargo test --quiet $WORKSPACE --doc"],
      needs: ["compile"],
      paths: ["tests/unit/rustc", "sdk/rust/src/"],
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
      paths: [/^tests\/released\/(previous|programs|skips)/],
      reads: ["sdk/python", "sdk/typescript"],
    },
    names: {
      purpose: "the changelog has each flag, route, error code and metric that is gone",
      seconds: 5,
      run: ["need_history", ...OLD_BINARY, "unittest tests/released -p names.py"],
      needs: ["debug"],
      paths: [/^tests\/released\/(interface|names|previous)/],
      writes: ["target/released"],
    },
    rolling_upgrade: {
      purpose: "an upgrade from the previous release and a rollback lose no request",
      seconds: 24,
      run: [
        '[ -n "$HEADWATER_OLD_BINARY" ] || need_history',
        ...OLD_BINARY,
        "tests/stores/run minio python3 -m unittest discover -v -s tests/cluster -p upgrade.py",
      ],
      writes: ["target/released"],
      needs: ["debug", "minio"],
      programs: [MINIO],
      paths: [
        "tests/cluster/upgrade.py",
        "scripts/build-released-version",
        "crates/uplink/src/",
        "crates/replication/src/layout",
        `${SERVER}/node/cluster`,
        `${SERVER}/dispatch/standby`,
      ],
    },
    rust_dependencies: {
      purpose: "the Rust crates work under an old and a new lock file, with each provider for TLS",
      seconds: 500,
      run: ["need_history", "sdk/rust/test-dependencies"],
      needs: ["debug"],
      paths: [/^sdk\/rust\/(Cargo|src\/transport|test-dependencies|tests\/beside)/],
    },
    wallet: {
      purpose: "the wallet equals a model despite latency, dropped requests and kill -9",
      seconds: 120,
      run: "cargo test --quiet $WORKSPACE --test service -- --ignored",
      needs: ["compile"],
      paths: ["examples/wallet/tests/"],
      reads: CARGO,
    },
    ursula: {
      purpose: "streams are copied from two real versions of Ursula, which answer as the mock does",
      // Converted from a faster machine. Nearly all of it is the first build of both versions.
      seconds: 1000,
      run: "tests/import/real_ursula.py",
      needs: ["debug", "minio"],
      programs: [MINIO],
      paths: [/^tests\/(import|support)\/.*ursula/],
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
export const QUICK = STEPS.filter(({ group }) => group === "quick" || group === "preparation")

/** Those from which `./test changed` selects. */
export const THOROUGH = STEPS.filter(({ group }) => group !== "default" && group !== "quick")

/** What `./test all` runs, with the preparation that these need. */
export const ALL = THOROUGH.filter(({ group }) => group !== "preparation" && group !== "release")
