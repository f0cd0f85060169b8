//! Taste that a compiler does not check. A list of exceptions is a list to be read: each names its
//! reason.

mod requirements;
mod sleeps;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use walkdir::WalkDir;

/// A file longer than this hides a second promise.
const FILE_LINES_MAX: usize = 800;

const LINE_CHARS_MAX: usize = 100;

/// Files that may be longer, each with its reason.
const LONG_FILES: [(&str, &str); 0] = [];

/// Where the two seams are: nothing else may open a file or read the wall clock.
const DISK: &str = "crates/format/src/disk/";
/// Use files that operators name, outside the data directory.
const HANDED_OVER: [&str; 8] = [
    "crates/store-client/src/connector/trust.rs",
    "crates/store-client/src/s3/profile.rs",
    "crates/server/src/api/handlers/static_files.rs",
    "crates/server/src/node/audit_log/file.rs",
    "crates/server/src/auth/jwt/source.rs",
    "crates/server/src/common/certificates",
    "crates/server/src/common/text_file.rs",
    "crates/server/src/http/telemetry/otel/collector.rs",
];
const CLOCK: &str = "crates/engine/src/clock.rs";
/// What the operating system tells of the process is nobody's data, and has no seam.
const SYSTEM: [&str; 2] = ["crates/server/src/common/metrics/system.rs", "crates/os/src/platform"];

struct Source {
    path: String,
    text: String,
}

impl Source {
    /// What ships: no tests, no test-only crates.
    fn ships(&self) -> bool {
        let test = self.path.contains("/tests/") || self.path.ends_with("tests.rs");
        let test_crate = ["crates/testing/", "crates/torture/", "crates/plain-http/", "bench/"]
            .iter()
            .any(|folder| self.path.starts_with(folder));
        !test && !test_crate
    }

    /// The text without the unit tests at the bottom.
    fn code(&self) -> &str {
        self.text.split("\n#[cfg(test)]\nmod tests {").next().unwrap_or(&self.text)
    }
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().expect("the repository")
}

fn sources() -> Vec<Source> {
    let root = root();
    let mut found = Vec::new();
    let entries = WalkDir::new(root.join("crates")).into_iter();
    for entry in entries.filter_entry(|entry| entry.file_name() != "target") {
        let path = entry.expect("an entry of a folder").into_path();
        if path.extension().is_some_and(|extension| extension == "rs") {
            let text = fs::read_to_string(&path).expect("a source file");
            let path = path.strip_prefix(&root).expect("below the root");
            found.push(Source { path: path.display().to_string(), text });
        }
    }
    assert!(found.len() > 100, "the walk has found the sources");
    found
}

fn nothing(violations: &[String]) {
    assert!(violations.is_empty(), "\n{}", violations.join("\n"));
}

#[test]
fn every_module_starts_with_a_doc_comment() {
    let missing =
        |source: &&Source| !source.text.starts_with("//!") && !source.path.ends_with("/tests.rs");
    nothing(&sources().iter().filter(missing).map(|s| s.path.clone()).collect::<Vec<_>>());
}

#[test]
fn lines_and_files_stay_short() {
    let mut violations = Vec::new();
    for source in sources() {
        let lines = source.text.lines().count();
        let excused = LONG_FILES.iter().any(|(path, _)| *path == source.path);
        if lines > FILE_LINES_MAX && !excused {
            violations.push(format!("{}: {lines} lines", source.path));
        }
        for (number, line) in (1..).zip(source.text.lines()) {
            if line.chars().count() > LINE_CHARS_MAX {
                violations.push(format!(
                    "{}:{number}: {} chars",
                    source.path,
                    line.chars().count()
                ));
            }
        }
    }
    nothing(&violations);
}

#[test]
fn sources_have_no_todo_markers_or_stubs() {
    let marks = ["TODO", "FIXME", "XXX"].map(|mark| format!("// {mark}"));
    let stubs = ["todo", "unimplemented"].map(|name| format!("{name}!("));
    let mut violations = Vec::new();
    for source in sources() {
        for mark in marks.iter().chain(&stubs) {
            if source.text.contains(mark.as_str()) {
                violations.push(format!("{}: {mark}", source.path));
            }
        }
    }
    nothing(&violations);
}

/// The first line that imports or calls something that opens files, such as `fs::read`.
fn line_that_opens_files(code: &str) -> Option<&str> {
    let calls_fs = |line: &str| {
        line.match_indices("fs::").any(|(at, found)| {
            !line[..at].ends_with(|before: char| before.is_alphanumeric() || before == '_')
                && line[at + found.len()..].starts_with(char::is_lowercase)
        })
    };
    let names = ["std::fs", "tokio::fs", "fs::File", "OpenOptions"];
    code.lines().find(|line| calls_fs(line) || names.iter().any(|name| line.contains(name)))
}

#[test]
fn a_call_that_opens_a_file_is_found_however_it_is_imported() {
    for code in [
        "std::fs::read(path)",
        "use std::{fs, io};\nfs::read(path)",
        "use std::fs::read;",
        "use std::fs as files;",
        "use std::{fs::read, io};",
    ] {
        assert!(line_that_opens_files(code).is_some(), "{code}");
    }
    for code in ["use std::os::unix::fs::MetadataExt;", "refs::read(path)"] {
        assert_eq!(line_that_opens_files(code), None);
    }
}

#[test]
fn only_designated_modules_open_files_or_read_the_wall_clock() {
    let mut violations = Vec::new();
    for source in sources().iter().filter(|source| source.ships()) {
        let engine =
            !["crates/cli/", "crates/load-generator/"].iter().any(|it| source.path.starts_with(it));
        let handed_over = HANDED_OVER.iter().any(|file| source.path.starts_with(file));
        // These read what the system says of itself, and no file of the data directory.
        let of_system = SYSTEM.iter().any(|path| source.path.starts_with(path));
        let exempt = source.path.starts_with(DISK) || of_system || handed_over;
        if engine && !exempt {
            let line = line_that_opens_files(source.code());
            violations.extend(line.map(|line| format!("{}: {}", source.path, line.trim())));
        }
        if engine && source.path != CLOCK && source.code().contains("SystemTime::now") {
            violations.push(format!("{}: SystemTime::now", source.path));
        }
    }
    nothing(&violations);
}

#[test]
fn storage_crates_import_only_ids_and_varints_from_core() {
    let allowed = ["headwater_core::ids", "headwater_core::varint"];
    let folders = ["crates/format/src/", "crates/storage/src/", "crates/datadir/src/"];
    let is_storage = |source: &&Source| folders.iter().any(|f| source.path.starts_with(f));
    let mut violations = Vec::new();
    for source in sources().iter().filter(is_storage) {
        for line in source.code().lines() {
            if line.contains("headwater_core::") && !allowed.iter().any(|it| line.contains(it)) {
                violations.push(format!("{}: {}", source.path, line.trim()));
            }
        }
    }
    nothing(&violations);
}

#[test]
fn the_core_does_no_io() {
    let banned = ["tokio", "std::net", "std::thread", "tracing", "getrandom"];
    let mut violations = Vec::new();
    for source in sources().iter().filter(|source| source.path.starts_with("crates/core/src/")) {
        let used = banned.iter().filter(|name| source.code().contains(&format!("use {name}")));
        violations.extend(used.map(|name| format!("{}: {name}", source.path)));
    }
    nothing(&violations);
}

#[test]
fn every_verb_of_the_core_has_a_script() {
    let scripts = root().join("crates/core/tests/scripts");
    let mut missing = Vec::new();
    for source in sources() {
        if let Some(verb) = source.path.strip_prefix("crates/core/src/stream/")
            && !verb.contains('/')
        {
            let script = scripts.join(verb).with_extension("txt");
            if !script.exists() {
                missing.push(script.display().to_string());
            }
        }
    }
    nothing(&missing);
}

/// Every `UPPER_SNAKE` text in quotes: that is how codes stand in the sources.
fn codes(text: &str) -> Vec<&str> {
    let is_code = |word: &&str| {
        word.len() > 5
            && word.starts_with(|first: char| first.is_ascii_uppercase())
            && word.bytes().all(|b| b.is_ascii_uppercase() || b == b'_')
    };
    text.split('"').filter(is_code).collect()
}

/// The folders of the server that make responses.
const RESPONDING: [&str; 5] = [
    "crates/server/src/dispatch",
    "crates/server/src/pipeline",
    "crates/server/src/api",
    "crates/server/src/node",
    "crates/server/src/http",
];

#[test]
fn every_listed_path_exists() {
    let sources = sources();
    let listed = [DISK, CLOCK].into_iter().chain(HANDED_OVER).chain(SYSTEM).chain(RESPONDING);
    let gone = listed.filter(|path| !sources.iter().any(|source| source.path.starts_with(path)));
    nothing(&gone.map(str::to_owned).collect::<Vec<_>>());
}

#[test]
fn every_error_code_is_documented() {
    let page = fs::read_to_string(root().join("docs/errors.md")).expect("the page of errors");
    let mut missing = Vec::new();
    for source in sources().iter().filter(|source| source.ships()) {
        // Names of the environment look like codes.
        let answers = RESPONDING.iter().any(|folder| source.path.starts_with(folder))
            && !source.path.starts_with("crates/server/src/http/telemetry/otel");
        let tells = answers
            || source.path.starts_with("crates/core/src/refusal")
            || source.path.starts_with("crates/core/src/invalid")
            || ["crates/core/src/json.rs", "crates/core/src/wire/batch.rs"]
                .contains(&&*source.path);
        if tells {
            let unknown = codes(source.code()).into_iter().filter(|code| {
                *code != "CARGO_PKG_VERSION" && !page.contains(&format!("| `{code}` |"))
            });
            missing.extend(unknown.map(|code| format!("{}: {code}", source.path)));
        }
    }
    nothing(&missing);
}

#[test]
fn every_documented_error_code_exists_in_the_sources() {
    let page = fs::read_to_string(root().join("docs/errors.md")).expect("the page of errors");
    let sources = sources();
    let ships = sources.iter().filter(|source| source.ships());
    let answered: BTreeSet<&str> = ships.flat_map(|source| codes(source.code())).collect();
    let documented = page.lines().filter_map(|row| row.strip_prefix("| `")?.split('`').next());
    let gone = documented.filter(|code| !answered.contains(code));
    nothing(&gone.map(str::to_owned).collect::<Vec<_>>());
}

#[test]
fn no_ignored_file_is_tracked_by_git() {
    let root = root();
    // An archive of the sources has no index to ask.
    if root.join(".git").exists() {
        let list = ["ls-files", "--cached", "--ignored", "--exclude-standard"];
        let listed = Command::new("git").current_dir(root).args(list).output().expect("git");
        assert!(listed.status.success(), "{}", String::from_utf8_lossy(&listed.stderr));
        let names = String::from_utf8(listed.stdout).expect("UTF-8");
        nothing(&names.lines().map(str::to_owned).collect::<Vec<_>>());
    }
}

#[test]
fn links_between_documents_resolve() {
    let root = root();
    let mut folders = vec![root.clone(), root.join("docs"), root.join("docs/decisions")];
    folders.extend(
        ["docs/spec", "docs/guides", "docs/reference", "crates", "sdk"]
            .map(|folder| root.join(folder)),
    );
    let mut broken = Vec::new();
    for folder in folders {
        for entry in fs::read_dir(&folder).expect("a folder of documents") {
            let path = entry.expect("an entry of a folder").path();
            if path.extension().is_none_or(|extension| extension != "md") {
                continue;
            }
            let text = fs::read_to_string(&path).expect("a document");
            for target in text.split("](").skip(1).filter_map(|rest| rest.split(')').next()) {
                let file = target.split('#').next().unwrap_or(target);
                let inside = !file.is_empty() && !file.contains("://");
                if inside && !folder.join(file).exists() {
                    broken.push(format!("{}: {target}", path.display()));
                }
            }
        }
    }
    nothing(&broken);
}

#[test]
fn the_architecture_and_the_map_link_each_file_that_they_name() {
    let mut unlinked = Vec::new();
    for page in ["ARCHITECTURE.md", "crates/README.md"] {
        let text = fs::read_to_string(root().join(page)).expect("a document");
        for (end, _) in text.match_indices(".rs`").chain(text.match_indices("/`")) {
            let (before, after) = text.split_at(end);
            if !after.split_once('`').is_some_and(|(_, rest)| rest.starts_with("](")) {
                unlinked.push(format!("{page}: {}", before.rsplit('`').next().unwrap_or(before)));
            }
        }
    }
    nothing(&unlinked);
}
