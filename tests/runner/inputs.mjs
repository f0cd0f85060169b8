// What each step reads, for `./test changed`.
//
// A step also reads the folders of `tests` that its commands name, and the inputs of the steps that
// it needs. readers.mjs finds the tests that name a page or a command. A step that is missing here
// always runs, and a file that no step reads selects each step.

/** A path selects the files that begin with it. @typedef {string | RegExp} Input */

/** The sources of the binary. The console's files matter only to the steps that list them. */
const BINARY = /^(crates|sdk\/rust)\/(?!testing\/|server\/console\/|(.*\/)?tests\/|.*\.md$)/
const RUST = [/^(crates|examples\/wallet)\/(?!.*\.md$)/, "sdk/rust/"]
const BUILT_CONSOLE = "crates/server/console/"
const RUST_DRIVERS = "sdk/rust/tests/driver/"
const PYTHON_LIBRARIES = "tests/python/requirements.txt"
/** The proxy of the JavaScript tests is among the scenarios. */
const SCENARIOS = "sdk/scenarios/"
/** It starts the servers and commands of its rounds. */
const TORTURE = "crates/torture/"
const FIXTURES = "tests/released/data/"
const CLUSTERS = ["tests/cluster/", "tests/stores/"]
const DEPLOYMENTS = ["tests/deploy/", "deploy/"]
const TYPESCRIPT_HELPERS = /^sdk\/typescript\/tests\/(?!.*\.test\.mjs$)/
const PYTHON_HELPERS = /^sdk\/python\/tests\/(?!test_)/
const EXAMPLES = /^examples\/(?!.*\.test\.mjs$)/
const EDITORS = ["tests/data/", "tests/agents/", EXAMPLES, SCENARIOS]

/** @type {Record<string, Input[]>} */
export const INPUTS = {
  build: [BINARY],
  debug: [BINARY],
  compile: [],
  suite: ["tests/conformance/"],
  python_libraries: [PYTHON_LIBRARIES],
  editors: ["tests/editing/package"],
  reference_server: ["tests/import/package"],
  minio: ["tests/stores/"],
  azurite: ["tests/stores/"],
  helm: ["tests/deploy/conda-packages.txt"],
  typescript_package: [/^sdk\/typescript\/(?!tests\/)/],
  console_libraries: ["console/install", "console/package"],
  python_package: [/^sdk\/python\/(?!tests\/|bench\/)/, PYTHON_LIBRARIES],
  agent_frameworks: [],

  clippy: RUST,
  bench: ["bench/", "tests/data/", "tests/stores/"],

  conformance: [],
  standbys: CLUSTERS,
  abuse: [],
  cache: [],
  browsers: [...CLUSTERS, BUILT_CONSOLE],
  machine: [],
  syscalls: [],
  neighbours: [],

  sdk_typescript: ["sdk/typescript/", SCENARIOS, FIXTURES],
  mocks: [],
  sdk_python: ["sdk/python/", "sdk/typescript/tests/chat-turns.json", EXAMPLES, FIXTURES],

  runtimes: [TYPESCRIPT_HELPERS, SCENARIOS],
  collab: EDITORS,
  offline: [...EDITORS, "sdk/python/src/"],
  document_secrets: EDITORS,
  streamdb: EDITORS,
  editing: EDITORS,
  agents: ["tests/editing/", ...EDITORS],
  agent_faults: ["tests/editing/", ...EDITORS],
  examples: ["examples/", SCENARIOS],
  guides: [],
  console: ["console/", BUILT_CONSOLE, SCENARIOS],
  scenarios: [
    SCENARIOS,
    TYPESCRIPT_HELPERS,
    PYTHON_HELPERS,
    RUST_DRIVERS,
    "console/",
    BUILT_CONSOLE,
  ],
  state: [RUST_DRIVERS, SCENARIOS],

  cluster: [
    ...CLUSTERS,
    ...DEPLOYMENTS,
    TORTURE,
    "crates/cli/tests/golden/",
    "bench/aged_store/segments.py",
  ],
  split: [...CLUSTERS, ...DEPLOYMENTS, "tests/editing/", RUST_DRIVERS, SCENARIOS],
  stores: [
    ...CLUSTERS,
    TORTURE,
    "crates/testing/",
    /^crates\/.*\/(contract|torture)\.rs$/,
    "crates/store-client/",
  ],

  unit: [...RUST, FIXTURES],
  programs: RUST,
  torture: [TORTURE],

  stored_data: [...CLUSTERS, TYPESCRIPT_HELPERS, PYTHON_HELPERS],

  deploy: ["deploy/", ...RUST],
  python: [],
  https: [],
  webhooks: [RUST_DRIVERS, SCENARIOS],
  import: [],
  injection: [SCENARIOS],
  identity: [],
  tls: [],
  openapi: ["console/src/api/"],

  site: ["scripts/site", "docs/", /\.md$/],
  docs: [...CLUSTERS, ...DEPLOYMENTS, "tests/browsers/", "tests/import/", EXAMPLES, BUILT_CONSOLE],

  // The group `release` lists only the files that no other step tests in full.
  engines: [/^deploy\/(?!npm\/|clusters\/)/],
  packages: ["deploy/debian/", "deploy/npm/", "deploy/headwater"],
  alerts: ["crates/cli/assets/alerts.yml"],
  other_examples: ["examples/editor/", "examples/orders/"],
  wallet: ["examples/wallet/"],
}

/** Each step depends on these, although the commands of only a few name them. */
export const SHARED = /^tests\/(runner|support|unit)\//

/** Only steps that always run, or none, read these. The readers of a page name it. */
export const UNLISTED = /^(\.ci|\.github|fuzz)\/|^scripts\/begin-version$|\.md$/
