//! What the log of `headwater dev` and `/-/refusals` show of a refused request. They leave out its
//! query and headers. A client can also put a credential into the path by mistake, or into a value
//! that the detail quotes, so both are hidden.

use headwater_contract::RefusedRequest;
use headwater_core::access::{KeyId, TOKEN_PREFIXES};
use headwater_core::wire::problem::Problem;
use http::header;
use http::request::Parts;

use super::safe_target;
use crate::auth::link;
use crate::config::Config;

/// Longer texts are cut off.
const METHOD_BYTES_MAX: usize = 16;
const PATH_BYTES_MAX: usize = 256;
const DETAIL_BYTES_MAX: usize = 512;

const HIDDEN: &str = "[redacted]";

/// A shorter text is a name, or too small a part of a token to be of use.
const TOKEN_BYTES_MIN: usize = 16;

/// How many bytes identify the request's own credential, of which a detail may quote only a part.
const OWN_PREFIX_BYTES: usize = 8;

pub(crate) fn describe(
    config: &Config,
    head: &Parts,
    problem: &Problem,
    now_ms: u64,
) -> RefusedRequest {
    let authorization = head.headers.get(header::AUTHORIZATION).and_then(|it| it.to_str().ok());
    let link = link::of_query(head.uri.query());
    let own = [authorization.and_then(|field| field.rsplit(' ').next()), link.as_deref()];
    let own = own.into_iter().filter_map(|credential| credential?.get(..OWN_PREFIX_BYTES));
    let prefixes: Vec<&str> = own.chain(TOKEN_PREFIXES).collect();
    let path = match head.uri.path().strip_prefix("/-/keys/") {
        // It may be the key in place of its id. The root key has no prefix.
        Some(id) if KeyId::parse(id).is_none() => format!("/-/keys/{HIDDEN}"),
        _ => {
            safe_target::path(config, &without_secrets(head.uri.path(), PATH_BYTES_MAX, &prefixes))
        }
    };
    RefusedRequest {
        method: without_secrets(head.method.as_str(), METHOD_BYTES_MAX, &prefixes),
        path,
        status: problem.status.as_u16(),
        code: problem.code.to_owned(),
        detail: without_secrets(&problem.detail, DETAIL_BYTES_MAX, &prefixes),
        count: 1,
        last_at_ms: now_ms,
    }
}

/// Writes a line of the log. As a warning with a code, it falls under the limit on repeats.
pub(crate) fn log(refused: &RefusedRequest) {
    let RefusedRequest { method, path, status, code, detail, .. } = refused;
    tracing::warn!(target: "headwater::refusals", method, path, status, code, detail, "refused");
}

/// The beginning of `text`, in which each word ends where a token, a query or a password may begin.
fn without_secrets(text: &str, bytes_max: usize, prefixes: &[&str]) -> String {
    const ENDS_OF_WORDS: [char; 2] = [' ', '"'];
    let beginning = &text[..text.floor_char_boundary(bytes_max)];
    let mut shown = String::with_capacity(beginning.len());
    for piece in beginning.split_inclusive(ENDS_OF_WORDS) {
        let word = piece.trim_end_matches(ENDS_OF_WORDS);
        let starts = [token_start(word, prefixes), query_start(word), userinfo_start(word)];
        match starts.into_iter().flatten().min() {
            Some(secret) => shown.extend([&word[..secret], HIDDEN, &piece[word.len()..]]),
            None => shown.push_str(piece),
        }
    }
    if beginning.len() < text.len() {
        shown.push('…');
    }
    shown
}

fn token_start(word: &str, prefixes: &[&str]) -> Option<usize> {
    let last_start = word.len().checked_sub(TOKEN_BYTES_MIN)?;
    let first = prefixes.iter().filter_map(|prefix| word.find(prefix)).min();
    first.filter(|start| *start <= last_start)
}

/// Where the parameters begin, even if the client has encoded the query or forgotten its `?`.
fn query_start(word: &str) -> Option<usize> {
    if !word.contains(['=', '%']) {
        return None;
    }
    let word = word.to_ascii_uppercase();
    let behind = |mark: &&str| Some(word.find(mark)? + mark.len());
    let start = ["?", "&", "%3F", "%26"].iter().filter_map(behind).min()?;
    ["=", "%3D"].iter().any(|equals| word[start..].contains(equals)).then_some(start)
}

/// Where the user and the password of a URL begin. A detail can cut the URL off before its `@`.
fn userinfo_start(word: &str) -> Option<usize> {
    let (_, behind_scheme) = word.split_once("://")?;
    let authority = behind_scheme.split('/').next()?;
    authority.contains(['@', '…']).then_some(word.len() - behind_scheme.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_and_queries_are_hidden_and_names_stay() {
        for (text, shown) in [
            ("/demo/hw_1", "/demo/hw_1"),
            ("/demo/why%3F", "/demo/why%3F"),
            ("/demo/a=b", "/demo/a=b"),
            ("/demo/hw_0123456789abcdef_secret/x", "/demo/[redacted]"),
            ("/demo/a%3fsig%3dx", "/demo/a%3f[redacted]"),
            ("/demo/é&token=x", "/demo/é&[redacted]"),
            (r#"got "-1?token=x", not 1"#, r#"got "-1?[redacted]", not 1"#),
            (r#"got "eyJhbGciOiJSUzI1NiJ9.e30…""#, r#"got "[redacted]""#),
            (r#"got "http://ada:secret@host/a""#, r#"got "http://[redacted]""#),
            (r#"got "http://ada:secr…""#, r#"got "http://[redacted]""#),
            (r#"got "http://host:1/ada@home""#, r#"got "http://host:1/ada@home""#),
        ] {
            assert_eq!(without_secrets(text, 100, &TOKEN_PREFIXES), shown);
        }
        assert_eq!(without_secrets("aéb", 2, &[]), "a…");
    }
}
