//! Hides the passwords of URLs in text for people.

use std::ops::Range;

/// `text` without the password of any URL in it.
pub(crate) fn hide_passwords(text: &str) -> String {
    let hide = |word: &str| match password_in(word) {
        Some(password) => [&word[..password.start], "REDACTED", &word[password.end..]].concat(),
        None => word.to_owned(),
    };
    text.split_inclusive(char::is_whitespace).map(hide).collect()
}

/// Errors quote URLs that are refused, so the password can have any character, and the scheme can
/// be missing.
fn password_in(word: &str) -> Option<Range<usize>> {
    let start = word.find("://").map_or(0, |at| at + "://".len());
    let (user_info, _host) = word[start..].rsplit_once('@')?;
    let (user, password) = user_info.split_once(':')?;
    // The `@` can also be in JSON, or in a path after a port or an IPv6 address.
    let is_port = password.split_once('/').is_some_and(|(port, _)| port.parse::<u16>().is_ok());
    let is_user = !user.contains(['/', '[', '"']) && !is_port;
    is_user.then(|| start + user.len() + 1..start + user_info.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_hidden_and_a_name_with_an_at_sign_stays() {
        for (text, shown) in [
            ("value 'http://ada:a@b@host:1/x' for", "value 'http://ada:REDACTED@host:1/x' for"),
            ("redis://:a/b?@host", "redis://:REDACTED@host"),
            ("ada:secret@host", "ada:REDACTED@host"),
        ] {
            assert_eq!(hide_passwords(text), shown);
        }
        for text in ["http://host:1/a@b", "http://[::1]/a@b", "demo/to:ada@host", r#"{"a":"b@c"}"#]
        {
            assert_eq!(hide_passwords(text), text);
        }
    }
}
