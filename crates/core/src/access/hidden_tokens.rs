//! Finds credentials in a text by their shape, so that logs, traces and messages can leave them out
//! wherever a client has put them.

use std::borrow::Cow;
use std::ops::Range;

/// What is shown in place of a credential.
pub const HIDDEN: &str = "REDACTED";

/// How API keys, signed links, the tokens of wakes and JWTs begin.
pub const TOKEN_PREFIXES: [&str; 4] = [KEY, "hwl_", "hww_", JWT];

const KEY: &str = "hw_";
const JWT: &str = "eyJ";

/// The digits of the id in an API key.
const KEY_ID_DIGITS: usize = 16;

/// A link or a wake's token has more bytes after its prefix. A shorter word is a name.
const SIGNED_BYTES_MIN: usize = 32;

/// How far the end of a JWT's header is looked for, so that no text takes quadratic time.
const JWT_HEADER_BYTES_MAX: usize = 512;

/// `text` without API keys, signed links, tokens of wakes and JWTs, even percent-encoded ones. Our
/// own tokens keep their prefix, which tells their kind.
pub fn hide_tokens(text: &str) -> Cow<'_, str> {
    let bytes = text.as_bytes();
    let ends_prefix = |at| TOKEN_PREFIXES.iter().any(|it| bytes[..=at].ends_with(it.as_bytes()));
    // Most text has no escape, and none of the letters with which a prefix ends.
    let mut suspects = memchr::memchr3_iter(b'%', b'_', b'J', bytes);
    if !suspects.any(|at| bytes[at] == b'%' || ends_prefix(at)) {
        return text.into();
    }
    let (decoded, places) = decode(bytes);
    let (mut shown, mut done, mut at) = (String::new(), 0, 0);
    while at < decoded.len() {
        let Some(secret) = secret_at(&decoded[at..]) else {
            at += 1;
            continue;
        };
        shown.extend([&text[done..places[at + secret.start]], HIDDEN]);
        at += secret.end;
        done = places[at];
    }
    if done == 0 { text.into() } else { (shown + &text[done..]).into() }
}

/// The part of `text` that has to be left out, if it begins with a token.
fn secret_at(text: &[u8]) -> Option<Range<usize>> {
    let prefix = *TOKEN_PREFIXES.iter().find(|prefix| text.starts_with(prefix.as_bytes()))?;
    let rest = &text[prefix.len()..];
    let is_of_token = |byte: &&u8| {
        byte.is_ascii_alphanumeric() || b"-_".contains(byte) || (prefix == JWT && **byte == b'.')
    };
    let word = |max| &rest[..rest.iter().take(max).take_while(is_of_token).count()];
    let is_token = match prefix {
        KEY => {
            rest.get(KEY_ID_DIGITS) == Some(&b'_')
                && rest[..KEY_ID_DIGITS].iter().all(u8::is_ascii_hexdigit)
        }
        // A name can be a JSON object in base64 too, but has no second one after a dot.
        JWT => word(JWT_HEADER_BYTES_MAX).windows(2).any(|pair| pair == b".e"),
        _ => word(SIGNED_BYTES_MIN).len() == SIGNED_BYTES_MIN,
    };
    let kept = if prefix == JWT { 0 } else { prefix.len() };
    is_token.then(|| kept..prefix.len() + word(usize::MAX).len())
}

/// The bytes of `text` after percent-decoding, and the place in `text` of each, and of the end.
fn decode(text: &[u8]) -> (Vec<u8>, Vec<usize>) {
    let (mut decoded, mut places, mut at) = (Vec::new(), Vec::new(), 0);
    while let Some(byte) = text.get(at) {
        let digit = |index| char::from(*text.get(at + index)?).to_digit(16);
        let escaped = || u8::try_from(digit(1)? * 16 + digit(2)?).ok();
        let escaped = (*byte == b'%').then(escaped).flatten();
        decoded.push(escaped.unwrap_or(*byte));
        places.push(at);
        at += if escaped.is_some() { 3 } else { 1 };
    }
    places.push(at);
    (decoded, places)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIGNATURE: &str = "vlBC_xeQ8wskEwcJpLvwOMFhzgZa7Eqj8E6eItOF6v8";

    #[test]
    fn each_kind_of_token_is_hidden_wherever_it_stands() {
        for (token, shown) in [
            (format!("hw_5d4fc321400b1454_{SIGNATURE}"), "hw_REDACTED"),
            (format!("%68w%5F5d4fc321400b1454%5f{SIGNATURE}%2D"), "%68w%5FREDACTED"),
            (format!("hwl_5d4fc321400b1454_17-49_Z29sZA_{SIGNATURE}"), "hwl_REDACTED"),
            (format!("hww_1_2_{SIGNATURE}"), "hww_REDACTED"),
            (format!("eyJhbGciOiJSUzI1NiJ9.eyJzdWIiOiJhIn0%2E{SIGNATURE}"), "REDACTED"),
        ] {
            for place in ["{}", "/demo/é{}/x", "?a=Bearer%20{}&b={}", r#"{"id":"{}"}"#, "%{}%"] {
                assert_eq!(hide_tokens(&place.replace("{}", &token)), place.replace("{}", shown));
            }
        }
    }

    #[test]
    fn names_that_only_begin_like_a_token_stay() {
        for text in ["/demo/hw_temperature_sensor_in_the_kitchen", "hwl_1", "eyJpZCI6MX0", "5%é%"]
        {
            assert_eq!(hide_tokens(text), text);
        }
    }
}
