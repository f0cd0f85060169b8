//! Passes the commit that is being built to this crate as `BUILD_COMMIT`, and its level of
//! optimisation as `BUILD_OPT_LEVEL`.
//!
//! Only this crate gets them, so a new commit recompiles no library.

use std::path::Path;
use std::process::Command;
use std::{env, fs};

/// Names the commit of sources without git metadata, as in a container build.
const VARIABLE: &str = "HEADWATER_BUILD_COMMIT";

/// The root of the repository. A build script runs in the folder of its crate.
const ROOT: &str = "../..";

/// How many hexadecimal digits of the commit are shown.
const DIGITS: usize = 12;

fn main() {
    // With this line, Cargo runs the script again only for the changes that it names.
    println!("cargo::rerun-if-env-changed={VARIABLE}");
    let mut commit = from_environment().or_else(from_package).or_else(from_git).unwrap_or_default();
    if !commit.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        println!("cargo::error={VARIABLE} must be a commit hash, but the commit is {commit:?}");
        return;
    }
    commit.truncate(DIGITS);
    let shown = if commit.is_empty() { "unknown" } else { &commit };
    println!("cargo::rustc-env=BUILD_COMMIT={shown}");
    println!("cargo::rustc-env=BUILD_OPT_LEVEL={}", env::var("OPT_LEVEL").unwrap_or_default());
}

fn from_environment() -> Option<String> {
    env::var(VARIABLE).ok().filter(|commit| !commit.is_empty())
}

/// The commit that `cargo package` has recorded, as `"sha1": "…"`.
fn from_package() -> Option<String> {
    let text = fs::read_to_string(".cargo_vcs_info.json").ok()?;
    text.split('"').skip_while(|part| *part != "sha1").nth(2).map(str::to_owned)
}

fn from_git() -> Option<String> {
    // Otherwise git would report on any repository into which the sources were unpacked.
    if !Path::new(ROOT).join(".git").exists() {
        return None;
    }
    let commit = git(&["rev-parse", "--verify", "HEAD"])?;
    // A checkout changes the first, a commit the branch. Newer repositories may have a reftable.
    watch("HEAD");
    watch("reftable");
    if let Some(branch) = git(&["symbolic-ref", "--quiet", "HEAD"]) {
        // A packed branch gets a file with its next commit. Until then, watch the folder for it.
        let _watched = Path::new(&branch).ancestors().filter_map(Path::to_str).any(watch);
    }
    Some(commit)
}

/// Watches a path of the git directory if it exists, and returns whether it does. For a missing
/// path, Cargo would run the script in each build.
fn watch(name: &str) -> bool {
    let path = git(&["rev-parse", "--git-path", name]).map(|path| Path::new(ROOT).join(path));
    let Some(path) = path.filter(|path| path.exists()) else { return false };
    println!("cargo::rerun-if-changed={}", path.display());
    true
}

/// The output of a git command. `None` if it fails, or if git is not installed.
fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").current_dir(ROOT).args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim_end().to_owned())
}
