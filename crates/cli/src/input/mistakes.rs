//! Recognises an argument that would be stored as data, but looks like a typing error.

use std::fs;

use crate::failure::hint::shell;
use crate::failure::{Exit, Failure, Outcome};
use crate::output::screen::say;
use crate::text::printable;

/// The hyphen, and the dashes by which word processors replace it.
const DASHES: [char; 3] = ['-', '\u{2013}', '\u{2014}'];

/// Fails if `data` looks like a flag, unless the user has marked it as data by `--` or as
/// `--data=TEXT`. `to_mark` says which of these the command takes. The name of a file can be a
/// message, so it only causes a warning, unless the command `splits` its input.
pub(crate) fn check_argument(data: Option<&str>, splits: bool, to_mark: &str) -> Outcome {
    let words: Vec<_> = std::env::args_os().take_while(|argument| argument != "--").collect();
    let has = |text: &str| words.iter().any(|word| word == text);
    let is_unmarked = |data: &&str| *data != "-" && has(data) && !has(&format!("--data={data}"));
    let Some(data) = data.filter(is_unmarked) else {
        return Ok(());
    };
    let (shown, hint) = (printable(data), format!("to store it as text, write {to_mark}"));
    if looks_like_flag(data) {
        let what = format!("`{shown}` is not a flag of this command");
        return Err(Failure::new(Exit::Usage, what).hint(hint));
    }
    // curl reads a file that is named with `@`.
    let path = data.strip_prefix('@').unwrap_or(data);
    if fs::metadata(path).is_ok_and(|found| !found.is_dir()) {
        let hint = format!("`- < {}` in its place reads the file; {hint}", printable(&shell(path)));
        if splits {
            let what = format!("`{shown}` would be stored as text, and not read as a file");
            return Err(Failure::new(Exit::Usage, what).hint(hint));
        }
        say(format_args!("warning: `{shown}` is taken as data, not as a file; {hint}"));
    }
    Ok(())
}

fn looks_like_flag(data: &str) -> bool {
    let name = data.trim_start_matches(DASHES).split('=').next().unwrap_or_default();
    data.starts_with(DASHES)
        && name.starts_with(|first: char| first.is_ascii_alphabetic())
        && name.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_".contains(letter))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flag_is_dashes_and_a_word() {
        for flag in ["--line", "-l", "-lines", "--content_type=a b", "\u{2014}lines"] {
            assert!(looks_like_flag(flag), "{flag}");
        }
        for data in ["", "-", "---", "-5", "-1e3", "- milk", "--a b", "-->", "a-b"] {
            assert!(!looks_like_flag(data), "{data}");
        }
    }
}
