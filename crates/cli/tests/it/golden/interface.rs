//! What a released binary has declared is still declared: commands with their flags and variables,
//! settings, routes with their parameters and headers, and error codes. `tests/released` at the
//! root of the repository compares what they do.
//!
//! `tests/released/NAME.txt` has what the binary of a release showed to [`offers`], a thing a line
//! and behind it its parts. Today's binary has to show all of it, and may show more.
//! `9068ca9-*.toml` has each setting of that release.
//!
//! ```text
//! RELEASED=NAME GOLDEN_BINARY=PATH cargo test -p headwater --test it golden::interface
//! ```
//!
//! writes `NAME.txt` where there is none. It takes the error codes from today's `docs/errors.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use super::binary;
use super::request::{agent, ask};
use crate::support::{Directory, Server, finish};

/// Things, and the parts of each.
type Offers = BTreeMap<String, BTreeSet<String>>;

fn released(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released").join(name)
}

#[test]
fn every_released_interface_item_still_exists() {
    if let Ok(name) = std::env::var("RELEASED") {
        write(&name);
    }
    let today = offers();
    let mut missing = Vec::new();
    for entry in fs::read_dir(released("")).expect("a folder") {
        let path = entry.expect("an entry").path();
        if path.extension().is_some_and(|is| is == "txt") {
            let text = fs::read_to_string(&path).expect("a file");
            for line in text.lines() {
                let (thing, parts) = line.split_once(": ").unwrap_or((line, ""));
                let Some(there) = today.get(thing) else {
                    missing.push(line.to_owned());
                    continue;
                };
                let gone = parts.split_whitespace().filter(|part| !there.contains(*part));
                missing.extend(gone.map(|part| format!("{thing}: {part}")));
            }
        }
    }
    assert!(missing.is_empty(), "gone since a release:\n{}", missing.join("\n"));
}

fn write(name: &str) {
    let path = released(&format!("{name}.txt"));
    if !path.exists() {
        let line = |(thing, parts): (&String, &BTreeSet<String>)| {
            let parts = parts.iter().fold(String::new(), |text, part| text + " " + part);
            format!("{thing}{}{parts}\n", if parts.is_empty() { "" } else { ":" })
        };
        fs::write(path, offers().iter().map(line).collect::<String>()).expect("a file");
    }
}

/// Everything that the binary offers.
fn offers() -> Offers {
    let mut all = Offers::new();
    commands(&[], &mut all);
    for row in include_str!("../../../../../docs/errors.md").lines() {
        if let Some((code, rest)) = row.strip_prefix("| `").and_then(|row| row.split_once("` | ")) {
            let (statuses, _) = rest.split_once(" | ").expect("a column of statuses");
            let statuses = statuses.split(", ").map(str::to_owned);
            all.insert(format!("error code {code}"), statuses.collect());
        }
    }
    routes(&mut all);
    all
}

/// A command's arguments, flags, variables and their values; and so of the commands below it.
fn commands(verbs: &[&str], all: &mut Offers) {
    let help = finish(binary().args(verbs).arg("--help")).ok();
    let (mut section, mut flag, mut before, mut is_choice) = ("", String::new(), "", false);
    let (mut parts, mut below) = (BTreeSet::new(), Vec::new());
    for line in help.lines() {
        let indent = line.len() - line.trim_start().len();
        let Some(first) = line.split_whitespace().next() else { continue };
        if indent == 0 {
            section = line;
        } else if section.to_lowercase().ends_with("commands:") && indent == 2 && first != "help" {
            below.push(first);
        } else if section == "Arguments:" && indent == 2 {
            first.clone_into(&mut flag);
            parts.insert(flag.clone());
        } else if section.ends_with(':') && indent <= 6 && first.starts_with('-') {
            let names = line.split_whitespace().take_while(|word| word.starts_with('-'));
            for name in names.filter_map(|name| name.split([',', '[']).next()) {
                name.clone_into(&mut flag);
                parts.insert(flag.clone());
            }
        }
        for word in line.split_whitespace() {
            let value = word.trim_end_matches([',', ']']);
            if before == "[env:" {
                let variable = value.split('=').next().expect("a name");
                parts.insert(format!("{flag}[{variable}]"));
            }
            if is_choice {
                parts.insert(format!("{flag}={value}"));
            }
            is_choice = (is_choice || before == "[possible") && !word.ends_with(']');
            before = word;
        }
    }
    all.insert(["headwater"].iter().chain(verbs).copied().collect::<Vec<_>>().join(" "), parts);
    for verb in below {
        commands(&[verbs, &[verb]].concat(), all);
    }
}

/// The routes of the `OpenAPI` document, with their parameters and statuses.
fn routes(all: &mut Offers) {
    let directory = Directory::new();
    let server = Server::of(binary(), &directory, &["serve", "--listen", "127.0.0.1:0"]);
    let document = ask(&agent(), &server.url, "GET /-/openapi.json").into_body();
    let document: Value = serde_json::from_str(&document).expect("JSON");
    for (path, methods) in document["paths"].as_object().expect("paths") {
        for (method, operation) in methods.as_object().expect("methods") {
            let parameters = operation["parameters"].as_array().expect("parameters").iter();
            let parameters = parameters.map(|parameter| {
                let text = |name: &str| parameter[name].as_str().expect("a text").to_owned();
                format!("{}={}", text("in"), text("name"))
            });
            let statuses = operation["responses"].as_object().expect("responses").keys().cloned();
            let route = format!("route {} {path}", method.to_uppercase());
            all.insert(route, parameters.chain(statuses).collect());
        }
    }
}

/// Each setting has a value that means the same in a file, in the environment, and as a flag.
#[test]
fn each_released_setting_is_accepted_from_every_layer() {
    let variables = variables_of_settings();
    for entry in fs::read_dir(released("")).expect("a folder") {
        let path = entry.expect("an entry").path();
        if path.extension().is_none_or(|is| is != "toml") {
            continue;
        }
        let text = fs::read_to_string(&path).expect("a file");
        // A setting a line; a list has one item.
        let settings = text.lines().filter_map(|line| line.split_once(" = "));
        let settings: BTreeMap<&str, &str> =
            settings.map(|(key, value)| (key, value.trim_matches(['[', ']', '"']))).collect();
        let (mut by_file, mut by_variable, mut by_flag) = (show(), show(), show());
        by_file.arg("--config").arg(&path);
        for (key, value) in &settings {
            by_flag.arg(format!("--{key}={value}"));
            by_variable.env(&variables[*key], value);
        }
        for (mut command, origin) in
            [(by_file, "file"), (by_variable, "environment"), (by_flag, "flag")]
        {
            let shown = finish(&mut command).ok();
            let shown =
                shown.lines().map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
            let taken = shown.filter(|setting| setting["origin"] == origin);
            let taken = taken.map(|setting| setting["setting"].as_str().expect("a key").to_owned());
            let taken: BTreeSet<String> = taken.collect();
            let expected = settings.keys().map(|key| (*key).to_owned()).collect();
            assert_eq!(taken, expected, "{}: {origin}", path.display());
        }
    }
}

fn show() -> Command {
    let mut command = binary();
    command.args(["config", "show", "--json"]);
    command
}

/// The variable of each setting.
fn variables_of_settings() -> BTreeMap<String, String> {
    let mut all = Offers::new();
    commands(&["serve"], &mut all);
    let flags = all.remove("headwater serve").expect("its parts");
    let pairs = flags.iter().filter_map(|part| part.strip_prefix("--")?.strip_suffix(']'));
    let pairs = pairs.filter_map(|pair| pair.split_once('['));
    pairs.map(|(key, variable)| (key.to_owned(), variable.to_owned())).collect()
}
