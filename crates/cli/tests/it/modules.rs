//! Modules with the same parent do not import each other in a circle, at any depth: whoever reads
//! one has to read only what is below it. An import of a module counts for its ancestors, too.

mod packages;
mod parse;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs;
use std::path::Path;

use self::parse::{Crate, ModulePath};

/// The siblings that each module imports.
type Graph = BTreeMap<String, BTreeSet<String>>;

/// Longer chains of re-exports are taken for a name that refers to another crate.
const RE_EXPORTS_MAX: usize = 8;

/// Adds each module that `path` leads through from `start` to `visited`, and returns the last one
/// if the whole path names a module.
fn resolve(
    modules: &Crate,
    start: &[String],
    path: &[String],
    visited: &mut BTreeSet<ModulePath>,
    depth: usize,
) -> Option<ModulePath> {
    let mut at = start.to_vec();
    for name in path.iter().filter(|_| depth < RE_EXPORTS_MAX) {
        let child = [&at[..], std::slice::from_ref(name)].concat();
        match name.as_str() {
            "crate" => at.clear(),
            "super" => drop(at.pop()),
            "self" => {}
            _ if modules.contains_key(&child) => at = child,
            _ => at = resolve_import(modules, &at, name, visited, depth + 1)?,
        }
        visited.insert(at.clone());
    }
    (depth < RE_EXPORTS_MAX).then_some(at)
}

/// Like [`resolve`], for a name that the module `at` has imported by name or by a glob.
fn resolve_import(
    modules: &Crate,
    at: &[String],
    name: &str,
    visited: &mut BTreeSet<ModulePath>,
    depth: usize,
) -> Option<ModulePath> {
    let imports = &modules[at].imports;
    if let Some((_, path)) = imports.iter().find(|(alias, _)| alias == name) {
        return resolve(modules, at, path, visited, depth);
    }
    imports.iter().filter(|(alias, _)| alias == "*").find_map(|(_, glob)| {
        let mut through = BTreeSet::new();
        let source = resolve(modules, at, glob, &mut through, depth + RE_EXPORTS_MAX / 2)?;
        let found = resolve(modules, &source, &[name.to_owned()], &mut through, depth);
        if found.is_some() || through.iter().any(|module| modules[module].names.contains(name)) {
            visited.append(&mut through);
        }
        found
    })
}

fn graph(modules: &Crate) -> Graph {
    let mut graph = Graph::new();
    for (from, module) in modules {
        let mut visited = BTreeSet::new();
        for path in module.imports.iter().map(|(_, path)| path).chain(&module.paths) {
            resolve(modules, from, path, &mut visited, 0);
        }
        for to in visited {
            if let Some(at) = from.iter().zip(&to).position(|(one, other)| one != other) {
                graph.entry(from[..=at].join("::")).or_default().insert(to[..=at].join("::"));
            }
        }
    }
    graph
}

/// The shortest cycle through each module, as `a -> b -> a`. Each is listed once.
fn cycles(graph: &Graph) -> Vec<String> {
    let shortest = |start: &String| {
        let (mut ways, mut seen) = (vec![vec![start.clone()]], BTreeSet::new());
        while !ways.is_empty() {
            let mut way = ways.remove(0);
            for next in graph.get(way.last()?).into_iter().flatten() {
                if next == start {
                    let first = (0..way.len()).min_by_key(|at| &way[*at])?;
                    way.rotate_left(first);
                    return Some(format!("{} -> {}", way.join(" -> "), way[0]));
                }
                if seen.insert(next) {
                    ways.push(way.iter().chain([next]).cloned().collect());
                }
            }
        }
        None
    };
    Vec::from_iter(graph.keys().filter_map(shortest).collect::<BTreeSet<_>>())
}

#[test]
fn modules_have_no_import_cycle() {
    let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let folders = [crates.join("testing"), crates].map(|it| fs::read_dir(it).expect("crates"));
    let (mut found, mut checked) = (Vec::new(), 0);
    for folder in folders.into_iter().flatten().map(|entry| entry.expect("a crate").path()) {
        let read = |file: &str| fs::read_to_string(folder.join("src").join(file)).ok();
        for root in ["lib.rs", "main.rs"].into_iter().filter_map(read) {
            let graph = graph(&parse::modules(&root, &read));
            let name = folder.file_name().expect("a name").display();
            found.extend(cycles(&graph).iter().map(|cycle| format!("{name}: {cycle}")));
            checked += graph.len();
        }
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
    assert!(checked > 400, "only {checked} modules import a sibling");
}

#[test]
fn no_folder_of_the_server_imports_one_that_is_above_it_in_the_map() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../server/src");
    let read = |file: &str| fs::read_to_string(source.join(file)).ok();
    let root = read("lib.rs").expect("the crate's root");
    let rows = root.lines().filter_map(|line| line.strip_prefix("//! | `")?.split('`').next());
    let map: Vec<&str> = rows.collect();

    let files = fs::read_dir(&source).expect("the sources").map(|it| it.expect("a file").path());
    let on_disk: BTreeSet<_> = files.filter_map(|it| Some(it.file_stem()?.to_owned())).collect();
    let listed: BTreeSet<_> = map.iter().chain(&["lib"]).map(OsString::from).collect();
    assert_eq!(on_disk, listed, "the table in lib.rs lists each folder");

    let graph = graph(&parse::modules(&root, &read));
    for (at, folder) in map.iter().enumerate() {
        let imports = |other: &str| graph.get(*folder).is_some_and(|all| all.contains(other));
        let above: Vec<_> = map[..at].iter().filter(|other| imports(other)).collect();
        assert!(above.is_empty(), "{folder} imports {above:?}");
        assert!(map.get(at + 1).is_none_or(|next| imports(next)), "{folder} is out of place");
    }
}

#[test]
fn client_packages_have_no_import_cycle() {
    let sdk = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../sdk");
    let read = |file: &str| fs::read_to_string(sdk.join("rust/src").join(file)).ok();
    let rust = parse::modules(&read("lib.rs").expect("the crate's root"), &read);
    for (package, graph) in [
        ("rust", graph(&rust)),
        ("typescript", packages::graph(&sdk.join("typescript/src"))),
        ("python", packages::graph(&sdk.join("python/src/headwater_client"))),
    ] {
        let known = graph.values().flatten().filter(|to| graph.contains_key(*to)).count();
        assert!(known > 50, "only {known} imports were found in {package}");
        assert_eq!(cycles(&graph), [""; 0], "{package}");
    }
}

/// The cycles in a crate whose module `p::b` imports `p::a`, which has the code `a`.
fn cycles_with(a: &str) -> Vec<String> {
    let read = |file: &str| {
        let code = match file {
            "p/mod.rs" => "mod a; mod b; mod c; use self::b::B as Renamed; pub use b::inner::*;",
            "p/a.rs" => a,
            "p/b.rs" => "use super::a::A; pub struct B; pub mod inner { pub fn deep() {} }",
            "p/c.rs" => "pub struct C;",
            _ => return None,
        };
        Some(code.to_owned())
    };
    cycles(&graph(&parse::modules("mod p; pub use p::{Renamed as Top, c::C};", &read)))
}

#[test]
fn each_way_to_import_a_sibling_is_detected() {
    for a in [
        "use crate::p::b::B;",
        "use super::b::B;",
        "use self::super::b;",
        "use super::{c::C, b::{self, inner::deep}};",
        "use super::b::*;",
        "use super::Renamed;",
        "use super::deep;",
        "use crate::{C, Top};",
        "fn f() { super::b::inner::deep(); }",
        "use crate::p as parent; fn f() -> parent::Renamed {}",
        "use super::*; fn f() -> Renamed {}",
        "mod child { use super::super::b::B; }",
        "#[cfg(test)] mod tests; const C: [char; 2] = ['\"', '{']; fn f<'a>() { use super::b; }",
        "#[cfg(test)] fn t(_: [u8; 1]) {} const U: &str = \"http://\"; use super::b;",
    ] {
        assert_eq!(cycles_with(a), ["p::a -> p::b -> p::a"], "{a}");
    }
}

#[test]
fn a_cycle_through_several_modules_is_detected() {
    let root = "mod a { use crate::b; } mod b { mod x { use crate::c; } } mod c { use super::a; }";
    assert_eq!(cycles(&graph(&parse::modules(root, &|_| None))), ["a -> b -> c -> a"]);
}

#[test]
fn comments_strings_tests_and_other_modules_are_no_cycle() {
    for a in [
        "use super::c::C; use crate::C; use std::b;",
        "// use super::b;\n/* super::b */",
        r##"const S: [&str; 2] = ["\" super::b", r#"" super::b"#];"##,
        "#[cfg(test)] mod tests { use super::super::b; }",
        "#[cfg(test)] use super::{b, c};",
        "use super::*; fn f(it: C) { it.b }",
    ] {
        assert_eq!(cycles_with(a), [""; 0], "{a}");
    }
}
