//! Cleans up environment variables: trims carriage returns, spaces and quotation marks, which
//! environment files often contain.
//!
//! Libraries read variables from the process, and changing them in a running process is not safe.
//! So the program restarts itself with the corrected variables.

use std::collections::BTreeMap;
use std::env;
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::sync::LazyLock;

use clap::{ArgAction, CommandFactory as _};

use crate::commands::Cli;
use crate::failure::{Exit, Failure, Outcome};

/// Prefixes of the variables that are cleaned up: settings, client settings and tracing.
const PREFIXES: [&str; 3] = ["HEADWATER_", "STREAM_", "OTEL_"];

/// Quotation marks are kept in this variable: they can be part of the key.
const SECRET: &str = "HEADWATER_ROOT_KEY";

/// Accepted values of a switch.
const YES: [&str; 4] = ["true", "yes", "on", "1"];
const NO: [&str; 4] = ["false", "no", "off", "0"];

/// Lazy, because building clap's commands takes as long as the rest of a short command.
static SWITCHES: LazyLock<Vec<String>> = LazyLock::new(switches);

/// Restarts the program if a variable needs cleaning up.
pub(crate) fn tidy() -> Outcome {
    let ours = env::vars_os().filter_map(|(name, value)| {
        let (name, value) = (name.into_string().ok()?, value.into_string().ok()?);
        is_ours(&name).then_some((name, value))
    });
    let changes = changes(ours);
    if changes.is_empty() {
        return Ok(());
    }
    let failed = |error| {
        let names: Vec<&str> = changes.keys().map(String::as_str).collect();
        let what = format!("cannot restart with the corrected values of {}", names.join(", "));
        Failure::because(Exit::Usage, what, &error)
    };
    let program = env::current_exe().map_err(failed)?;
    let mut arguments = env::args_os();
    let mut command = Command::new(program);
    if let Some(name) = arguments.next() {
        command.arg0(name);
    }
    command.args(arguments);
    for (name, value) in &changes {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    Err(failed(command.exec()))
}

fn is_ours(name: &str) -> bool {
    let name = without_mark(name);
    PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

/// The boolean variables.
fn switches() -> Vec<String> {
    let mut names = vec!["OTEL_SDK_DISABLED".to_owned()];
    for verb in Cli::command().get_subcommands() {
        let switches = verb.get_arguments().filter(|arg| {
            matches!(arg.get_action(), ArgAction::SetTrue) && arg.get_env().is_some()
        });
        names.extend(switches.filter_map(|arg| arg.get_env()?.to_str().map(str::to_owned)));
    }
    names
}

/// Returns the corrected variables; `None` for a variable to remove.
fn changes(variables: impl Iterator<Item = (String, String)>) -> BTreeMap<String, Option<String>> {
    let mut changes = BTreeMap::new();
    for (name, value) in variables {
        let meant = meant(without_mark(&name), &value);
        let is_named_so = without_mark(&name) == name;
        if is_named_so && meant.as_deref() == Some(&value) {
            continue;
        }
        changes.insert(without_mark(&name).to_owned(), meant);
        if !is_named_so {
            changes.insert(name, None);
        }
    }
    changes
}

/// Removes a byte order mark, which the first line of a file can have.
fn without_mark(name: &str) -> &str {
    name.trim_start_matches('\u{feff}')
}

/// The cleaned-up value; `None` if it is empty.
fn meant(name: &str, value: &str) -> Option<String> {
    let mut value = value.trim();
    while name != SECRET
        && let Some(inner) = unquoted(value)
    {
        value = inner.trim();
    }
    let lowercase = value.to_ascii_lowercase();
    let answers = [("true", YES), ("false", NO)];
    if let Some((answer, _)) = answers.iter().find(|(_, words)| words.contains(&&*lowercase))
        && SWITCHES.iter().any(|switch| switch == name)
    {
        return Some((*answer).to_owned());
    }
    (!value.is_empty()).then(|| value.to_owned())
}

/// Removes a pair of quotation marks.
fn unquoted(value: &str) -> Option<&str> {
    ['"', '\''].into_iter().find_map(|mark| value.strip_prefix(mark)?.strip_suffix(mark))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_trimmed_unquoted_and_normalized() {
        for (name, value, wanted) in [
            ("HEADWATER_DATA_DIR", "/data", Some("/data")),
            ("HEADWATER_DATA_DIR", "/data\r", Some("/data")),
            ("HEADWATER_DATA_DIR", " \"/my data\" \r", Some("/my data")),
            ("HEADWATER_DATA_DIR", "'/data'", Some("/data")),
            ("HEADWATER_DATA_DIR", "\"", Some("\"")),
            ("HEADWATER_DATA_DIR", "/a \"b\"", Some("/a \"b\"")),
            ("HEADWATER_BUCKET", "", None),
            ("HEADWATER_BUCKET", "\"\"\r", None),
            ("HEADWATER_BUCKET", "TRUE", Some("TRUE")),
            ("HEADWATER_AUTH", "TRUE", Some("true")),
            ("HEADWATER_AUTH", "\"On\"\r", Some("true")),
            ("HEADWATER_AUTH", "0", Some("false")),
            ("HEADWATER_AUTH", "maybe", Some("maybe")),
            ("HEADWATER_ROOT_KEY", "\"key\"\r", Some("\"key\"")),
            ("STREAM_AUTH", "\"Bearer key\"", Some("Bearer key")),
        ] {
            let meant = meant(name, value);
            assert_eq!(meant.as_deref(), wanted, "{name}={value:?}");
            // Otherwise the program would restart forever.
            if let Some(meant) = meant {
                assert_eq!(super::meant(name, &meant), Some(meant));
            }
        }
    }

    #[test]
    fn a_byte_order_mark_is_stripped_from_a_variable_name() {
        let variables = [("\u{feff}HEADWATER_AUTH", "true"), ("HEADWATER_LISTEN", "[::]:1")];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert!(variables.iter().all(|(name, _)| is_ours(name)));
        let changes = changes(variables.into_iter());
        let wanted =
            [("HEADWATER_AUTH", Some("true".to_owned())), ("\u{feff}HEADWATER_AUTH", None)];
        assert_eq!(changes, BTreeMap::from(wanted.map(|(name, value)| (name.to_owned(), value))));
    }

    #[test]
    fn switches_are_found_among_the_flags() {
        let switches = switches();
        for name in ["HEADWATER_AUTH", "HEADWATER_DEV_TLS", "HEADWATER_MUST_EXIST"] {
            assert!(switches.iter().any(|switch| switch == name), "{name}");
        }
    }
}
