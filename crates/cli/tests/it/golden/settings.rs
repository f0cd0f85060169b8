//! A released setting is still accepted from a file, from the environment and as a flag.
//!
//! `tests/released/9068ca9-*.toml` has each setting of that release. The folder `tests/released` at
//! the root of the repository checks the rest of the released interface.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use super::binary;
use crate::support::finish;

const RELEASED_INTERFACE: &str = include_str!("../../../../../tests/released/interface.txt");

/// Each setting has a value that means the same in a file, in the environment, and as a flag.
#[test]
fn each_released_setting_is_accepted_from_every_layer() {
    let variables = variables_of_settings();
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
    for entry in fs::read_dir(folder).expect("a folder") {
        let path = entry.expect("an entry").path();
        let text = fs::read_to_string(&path).expect("a file");
        // A setting a line; a list has one item.
        let settings = text.lines().filter_map(|line| line.split_once(" = "));
        let settings: BTreeMap<&str, &str> =
            settings.map(|(key, value)| (key, value.trim_matches(['[', ']', '"']))).collect();
        let (mut by_file, mut by_variable, mut by_flag) = (show(), show(), show());
        by_file.arg("--config").arg(&path);
        for (key, value) in &settings {
            by_flag.arg(format!("--{key}={value}"));
            by_variable.env(variables[key], value);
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

/// The released variable of each setting, which the list has as `--key[VARIABLE]`.
fn variables_of_settings() -> BTreeMap<&'static str, &'static str> {
    RELEASED_INTERFACE
        .lines()
        .filter_map(|line| line.strip_prefix("headwater serve: "))
        .flat_map(str::split_whitespace)
        .filter_map(|part| part.strip_prefix("--")?.strip_suffix(']')?.split_once('['))
        .collect()
}
