// The variables and the flags of Cargo with which the steps run.

import { delimiter, resolve } from "node:path"

/**
 * @typedef {object} Mode
 * @property {boolean} isRelease The Rust tests link the libraries of the release build.
 * @property {boolean} isQuick Long seeded runs have fewer rounds.
 * @property {boolean} [hasDefault] The run has the group `default`, whose tests no step repeats.
 * @property {boolean} isIncremental The compiler keeps its state for the next run.
 * @property {string} [binary] The binary that the caller has given.
 */

/** Absolute, because some steps run in another folder. */
const TARGET = resolve(process.env.CARGO_TARGET_DIR || "target")

/** The least processor time for a build that no edit follows. */
const ONE_BUILD = { CARGO_INCREMENTAL: "0", CARGO_PROFILE_DEV_CODEGEN_UNITS: "1" }

/** With these flags, Cargo lints the crates of the workspace while it compiles them. */
export const LINTS = ["--config", "tests/unit/lints.toml"]

/** @param {string} word */
const quoted = (word) => `'${word.replaceAll("'", "'\\''")}'`

/** @param {Mode} mode */
function cargoFlags({ isRelease }) {
  // One set of features, so that no crate is compiled twice. The release build has no traces.
  // The only default feature is the Rust package's aws-lc, which takes minutes to compile.
  const flags = ["--workspace", "--no-default-features", "--features", "headwater/otel", "--locked"]
  flags.push(...LINTS)
  if (!isRelease) return flags
  // The programs get another folder, so that they do not replace the release binary.
  const folders = ["--config", `build.build-dir='${TARGET}'`, "--target-dir", `${TARGET}/tests`]
  return [...flags, "--release", "--config", "tests/unit/release.toml", ...folders]
}

/**
 * @param {Mode} mode
 * @param {boolean} isOptimised Whether the step uses the release binary.
 * @returns {NodeJS.ProcessEnv}
 */
export function environment(mode, isOptimised) {
  return {
    ...(mode.isIncremental ? {} : ONE_BUILD),
    // Panics name their line without debug information.
    CARGO_PROFILE_DEV_DEBUG: "false",
    // The Node that runs the tests of the TypeScript package.
    PACKAGE_NODE: "node",
    ...process.env,
    ...(mode.isQuick ? { QUICK: "1" } : {}),
    TEST_HAS_DEFAULT: mode.hasDefault ? "1" : undefined,
    HEADWATER_BINARY: mode.binary ?? `${TARGET}/${isOptimised ? "release" : "debug"}/headwater`,
    TEST_TARGET: TARGET,
    // The programs that `compile` builds.
    TEST_PROGRAMS: `${TARGET}/${mode.isRelease ? "tests/release" : "debug"}`,
    TEST_CARGO_FLAGS: cargoFlags(mode).map(quoted).join(" "),
    // Python compiles each module once, at its first import.
    PYTHONDONTWRITEBYTECODE: undefined,
    PYTHONPYCACHEPREFIX: resolve(".cache/python"),
    // So does Node from version 22 on.
    NODE_COMPILE_CACHE: resolve(".cache/node-compile"),
    // MinIO and promtool collect garbage less often.
    GOGC: "400",
    PATH: `${resolve(".cache/lint/bin")}${delimiter}${process.env.PATH}`,
  }
}
