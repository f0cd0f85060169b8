//! The imports between the files of the TypeScript and Python packages, including those of types.

use std::fs;
use std::path::Path;

use walkdir::WalkDir;

use super::Graph;

/// The files that each file below `root` imports, by their paths without the extension.
pub(super) fn graph(root: &Path) -> Graph {
    let mut graph = Graph::new();
    for entry in WalkDir::new(root) {
        let path = entry.expect("an entry of a folder").into_path();
        let find_imports = match path.extension().and_then(|extension| extension.to_str()) {
            Some("ts") => typescript_imports,
            Some("py") => python_imports,
            _ => continue,
        };
        let file = path.strip_prefix(root).expect("below the root").with_extension("");
        let file = file.display().to_string();
        let text = fs::read_to_string(&path).expect("a source file");
        let imports = find_imports(&text).into_iter().map(|import| resolve(&file, &import));
        graph.insert(file.trim_end_matches("/__init__").to_owned(), imports.collect());
    }
    graph
}

/// The path that `file` means by a relative one, such as `../http/retry`.
fn resolve(file: &str, relative: &str) -> String {
    let mut path: Vec<&str> = file.split('/').collect();
    path.pop();
    for part in relative.split('/') {
        match part {
            "." => {}
            ".." => drop(path.pop()),
            name => path.push(name),
        }
    }
    path.join("/")
}

fn typescript_imports(text: &str) -> Vec<String> {
    let sources = text.lines().filter_map(|line| line.split_once(" from \"."));
    sources.map(|(_, source)| format!(".{}", source.trim_end_matches(".js\""))).collect()
}

fn python_imports(text: &str) -> Vec<String> {
    let mut imports = Vec::new();
    for line in text.lines() {
        let Some(import) = line.trim_start().strip_prefix("from .") else { continue };
        let (module, names) = import.split_once(" import ").expect("an import");
        let name = module.trim_start_matches('.');
        let parents = "../".repeat(module.len() - name.len());
        if name.is_empty() {
            imports.extend(names.split(", ").map(|name| format!("{parents}{name}")));
        } else {
            imports.push(format!("{parents}{}", name.replace('.', "/")));
        }
    }
    imports
}

#[test]
fn imports_of_values_and_of_types_are_found() {
    let typescript = "import type {\n  A,\n} from \"./a.js\"\nimport {\n  b,\n} from \"../b.js\"";
    assert_eq!(typescript_imports(typescript), ["./a", "../b"]);
    let python = "from . import a, b\nfrom ..c.d import e\nif TYPE_CHECKING:\n    from .f import g";
    assert_eq!(python_imports(python), ["a", "b", "../c/d", "f"]);
    assert_eq!(resolve("http/retry", "../b"), "b");
}
