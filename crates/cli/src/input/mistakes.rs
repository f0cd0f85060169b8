//! Warns if an argument that is stored as data looks like a typing error.

use std::fs;

use crate::failure::hint::shell;
use crate::output::screen::say;
use crate::text::printable;

/// The hyphen, and the dashes by which word processors replace it.
const DASHES: [char; 3] = ['-', '\u{2013}', '\u{2014}'];

/// Warns if `data` looks like a flag or names a file, unless the user has marked it as data by `--`
/// or as `--data=TEXT`. `to_silence` says which of these the command takes.
pub(crate) fn warn_if_mistyped(data: &str, to_silence: &str) {
    let mut unmarked = std::env::args_os().take_while(|argument| argument != "--");
    if data == "-" || !unmarked.any(|argument| argument == data) {
        return;
    }
    // curl reads a file that is named with `@`.
    let path = data.strip_prefix('@').unwrap_or(data);
    let mistake = if looks_like_flag(data) {
        "is not a flag of this command, and is taken as data".to_owned()
    } else if fs::metadata(path).is_ok_and(|found| !found.is_dir()) {
        let redirected = printable(&shell(path));
        format!("is taken as data, not as a file; `- < {redirected}` in its place reads the file")
    } else {
        return;
    };
    say(format_args!("warning: `{}` {mistake}. {to_silence}", printable(data)));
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
