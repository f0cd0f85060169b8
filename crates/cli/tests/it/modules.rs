//! The top-level modules of a crate do not import each other in a circle: whoever reads one has to
//! read only what is below it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use walkdir::WalkDir;

/// Whom each module imports.
type Graph = BTreeMap<String, BTreeSet<String>>;

/// The files of a crate by the top-level module that they are in.
fn files(src: &Path) -> BTreeMap<String, Vec<PathBuf>> {
    let mut modules = BTreeMap::<String, Vec<PathBuf>>::new();
    for entry in WalkDir::new(src).min_depth(1) {
        let path = entry.expect("an entry of a folder").into_path();
        let inside = path.strip_prefix(src).expect("below the sources").to_owned();
        let first = inside.iter().next().expect("a name").to_string_lossy().into_owned();
        let module = first.trim_end_matches(".rs").to_owned();
        let is_test = inside.ends_with("tests.rs");
        if path.is_file() && !is_test && !["lib", "main"].contains(&module.as_str()) {
            modules.entry(module).or_default().push(path);
        }
    }
    modules
}

/// The sources without comments and without the tests at their end.
fn code(path: &Path) -> String {
    let text = fs::read_to_string(path).expect("a source file");
    let text = text.split("\n#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    text.lines().map(|line| line.split("//").next().unwrap_or_default()).collect()
}

/// The names that stand behind each `crate::`, also those in braces.
fn imported(code: &str) -> BTreeSet<String> {
    let name = |text: &str| -> String {
        text.trim_start().chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect()
    };
    let mut names = BTreeSet::new();
    for rest in code.split("crate::").skip(1) {
        let Some(list) = rest.strip_prefix('{') else {
            names.insert(name(rest));
            continue;
        };
        let (mut depth, mut start) = (0, 0);
        for (at, c) in list.char_indices() {
            match c {
                '{' => depth += 1,
                '}' if depth == 0 => {
                    names.insert(name(&list[start..at]));
                    break;
                }
                '}' => depth -= 1,
                ',' if depth == 0 => {
                    names.insert(name(&list[start..at]));
                    start = at + 1;
                }
                _ => {}
            }
        }
    }
    names
}

fn graph(src: &Path) -> Graph {
    let modules = files(src);
    let root = ["lib.rs", "main.rs"].map(|name| src.join(name));
    let root = root.iter().find(|path| path.exists()).expect("the root of a crate");
    // What the root passes on belongs to the module that it comes from.
    let mut passed_on = BTreeMap::new();
    for line in code(root).replace("pub(crate) use", "pub use").split("pub use ").skip(1) {
        let line = line.split(';').next().unwrap_or_default();
        let from = line.split("::").next().unwrap_or_default();
        let names = line.split(|c: char| !c.is_alphanumeric() && c != '_');
        passed_on.extend(names.map(|name| (name.to_owned(), from.to_owned())));
    }
    let resolve = |name: String| {
        if modules.contains_key(&name) { Some(name) } else { passed_on.get(&name).cloned() }
    };
    let of = |(module, files): (&String, &Vec<PathBuf>)| {
        let names = files.iter().flat_map(|file| imported(&code(file))).filter_map(resolve);
        let others = names.filter(|name| name != module && modules.contains_key(name));
        (module.clone(), others.collect())
    };
    modules.iter().map(of).collect()
}

/// A way from a module back to itself, if there is one.
fn cycle(graph: &Graph) -> Option<Vec<String>> {
    for start in graph.keys() {
        let mut ways = vec![vec![start.clone()]];
        let mut seen = BTreeSet::new();
        while let Some(way) = ways.pop() {
            for next in &graph[way.last().expect("a way has a start")] {
                if next == start {
                    return Some(way);
                }
                if seen.insert(next.clone()) {
                    ways.push(way.iter().chain([next]).cloned().collect());
                }
            }
        }
    }
    None
}

#[test]
fn modules_have_no_import_cycle() {
    let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut checked = 0;
    let testing = crates.join("testing");
    for entry in [&crates, &testing].into_iter().flat_map(|f| fs::read_dir(f).expect("crates")) {
        let folder = entry.expect("an entry of a folder").path();
        if folder == testing {
            continue;
        }
        let src = folder.join("src");
        let graph = graph(&src);
        assert_eq!(cycle(&graph), None, "in {}", src.display());
        checked += graph.len();
    }
    assert!(checked > 100, "the walk has found the modules");
}

#[test]
fn an_import_cycle_is_detected() {
    let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
    let code = "use crate::{a::B, c, d::{E, f}}; crate::g::h(); use std::x;";
    assert_eq!(imported(code), names(&["a", "c", "d", "g"]));
    let mut graph = Graph::from([
        ("a".to_owned(), names(&["b"])),
        ("b".to_owned(), names(&["c"])),
        ("c".to_owned(), names(&[])),
    ]);
    assert_eq!(cycle(&graph), None);
    graph.insert("c".to_owned(), names(&["b"]));
    assert_eq!(cycle(&graph).as_deref(), Some(&["b".to_owned(), "c".to_owned()][..]));
}
