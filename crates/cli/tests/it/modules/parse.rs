//! Reads as much of Rust as is needed to find the modules of a crate and the paths in them.

use std::collections::{BTreeMap, BTreeSet};

/// The names from the root of a crate to a module.
pub(super) type ModulePath = Vec<String>;
pub(super) type Crate = BTreeMap<ModulePath, Module>;

/// Returns a file of the folder `src`.
type ReadFile<'a> = &'a dyn Fn(&str) -> Option<String>;

/// A module without its items for tests.
#[derive(Default)]
pub(super) struct Module {
    /// The name that each `use` binds, or `*`, and its path.
    pub(super) imports: Vec<(String, Vec<String>)>,
    /// The paths in all other code.
    pub(super) paths: BTreeSet<Vec<String>>,
    /// The names that it defines or imports.
    pub(super) names: BTreeSet<String>,
}

pub(super) fn modules(root: &str, read: ReadFile<'_>) -> Crate {
    let mut modules = Crate::new();
    add_module(&mut modules, Vec::new(), &tokens(root), read);
    modules
}

fn add_module<'a>(
    modules: &mut Crate,
    at: ModulePath,
    mut code: &'a [&'a str],
    read: ReadFile<'_>,
) {
    let child = |name: &str| [&at[..], &[name.to_owned()]].concat();
    let mut module = Module::default();
    loop {
        code = match code {
            [] => break,
            ["#", "[", "cfg", "(", "test", ")", "]", rest @ ..] => &rest[item_len(rest)..],
            // A file of another crate is checked there.
            ["#", "[", "path", ..] => &code[item_len(code)..],
            ["mod", name, ";", rest @ ..] => {
                let file = child(name).join("/");
                let text = read(&format!("{file}.rs")).or_else(|| read(&format!("{file}/mod.rs")));
                add_module(modules, child(name), &tokens(&text.expect(&file)), read);
                rest
            }
            ["mod", name, rest @ ..] => {
                let (body, rest) = rest.split_at(item_len(rest));
                add_module(modules, child(name), body, read);
                rest
            }
            ["use", rest @ ..] => add_imports(&mut module, Vec::new(), rest),
            ["struct" | "enum" | "trait" | "type" | "fn" | "const" | "static", name, rest @ ..]
                if *name != "fn" && is_name(name) =>
            {
                module.names.insert((*name).to_owned());
                rest
            }
            [".", name, rest @ ..] if is_name(name) => rest,
            [name, ..] if is_name(name) => {
                let (path, rest) = split_path(code);
                // A single lowercase word is mostly a variable, and never a module.
                let is_variable = path.len() == 1 && !name.starts_with(char::is_uppercase);
                module.paths.extend((!is_variable).then_some(path));
                rest
            }
            [_, rest @ ..] => rest,
        };
    }
    modules.insert(at, module);
}

/// Adds the imports of the `use` tree at the start of `code`. Returns the code after it.
fn add_imports<'a>(module: &mut Module, prefix: Vec<String>, code: &'a [&str]) -> &'a [&'a str] {
    let (names, rest) = split_path(code);
    let path = [prefix, names].concat();
    let last = path.iter().rfind(|name| *name != "self").map_or("", String::as_str);
    let (alias, rest) = match rest {
        ["::", "{", list @ ..] | ["{", list @ ..] => {
            let mut list = list;
            while list[0] != "}" {
                list = add_imports(module, path.clone(), list);
                list = list.strip_prefix(&[","]).unwrap_or(list);
            }
            return &list[1..];
        }
        ["::", "*", rest @ ..] | ["*", rest @ ..] => ("*", rest),
        ["as", alias, rest @ ..] => (*alias, rest),
        _ => (last, rest),
    };
    module.names.insert(alias.to_owned());
    module.imports.push((alias.to_owned(), path));
    rest
}

/// The names of `a::b::c` at the start of `code`, and the code after them.
fn split_path<'a>(mut code: &'a [&str]) -> (Vec<String>, &'a [&'a str]) {
    let mut path = Vec::new();
    while let ([name, rest @ ..], true) | (["::", name, rest @ ..], false) = (code, path.is_empty())
        && is_name(name)
    {
        path.push((*name).to_owned());
        code = rest;
    }
    (path, code)
}

/// The number of tokens of the item, field or statement at the start of `code`.
fn item_len(code: &[&str]) -> usize {
    let mut depth = 0;
    let is_last = |token: &&str| {
        depth += i32::from("([{".contains(token)) - i32::from(")]}".contains(token));
        depth < 0 || (depth == 0 && [";", "}"].contains(token))
    };
    code.iter().position(is_last).map_or(code.len(), |last| last + 1)
}

fn is_name(token: &str) -> bool {
    token.starts_with(|c: char| c.is_alphanumeric() || c == '_')
}

/// Words, `::` and other single characters, without comments and literals.
fn tokens(mut text: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    while let Some(first) = text.chars().next() {
        let word = text.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(text.len());
        let len = skipped_len(text).unwrap_or_else(|| {
            let len = if text.starts_with("::") { 2 } else { word.max(first.len_utf8()) };
            tokens.extend((!first.is_whitespace()).then_some(&text[..len]));
            len
        });
        text = &text[len..];
    }
    tokens
}

/// The length of the comment, string or character at the start of `text`.
fn skipped_len(text: &str) -> Option<usize> {
    let through = |from: usize, end: &str| Some(from + text[from..].find(end)? + end.len());
    if let Some(raw) = text.strip_prefix('r').or_else(|| text.strip_prefix("br")) {
        let body = raw.trim_start_matches('#').strip_prefix('"')?;
        let hashes = "#".repeat(raw.len() - body.len() - 1);
        return through(text.len() - body.len(), &format!("\"{hashes}"));
    }
    match text.as_bytes() {
        [b'/', b'/', ..] => through(2, "\n").or(Some(text.len())),
        [b'/', b'*', ..] => through(2, "*/"),
        [b'\'', b'\\', ..] => through(3, "'"),
        [b'\'', ..] => text.char_indices().nth(2).filter(|(_, c)| *c == '\'').map(|(at, _)| at + 1),
        [b'"', rest @ ..] => {
            let mut is_escaped = false;
            let is_end = |byte: &u8| {
                let is_end = *byte == b'"' && !is_escaped;
                is_escaped = *byte == b'\\' && !is_escaped;
                is_end
            };
            rest.iter().position(is_end).map(|at| at + 2)
        }
        _ => None,
    }
}
