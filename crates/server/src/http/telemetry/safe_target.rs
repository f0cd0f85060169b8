//! The path and the query of a request as logs and traces show them. Clients put credentials where
//! the server does not read them, so these are found by their shape, by the name of their
//! parameter, or by being a root key, which has no shape.

use headwater_core::access::{HIDDEN, hide_tokens};
use http::Uri;
use percent_encoding::percent_decode_str;

use crate::auth::RootKey;
use crate::config::Config;

/// How the names of parameters with credentials end.
const SECRET_NAMES: [&str; 7] =
    ["token", "key", "secret", "password", "auth", "authorization", "jwt"];

/// The path and the query.
pub(crate) fn path_and_query(config: &Config, uri: &Uri) -> String {
    let mut shown = path(config, uri.path());
    if let Some(query) = uri.query() {
        let parameters: Vec<String> = query.split('&').map(|it| parameter(config, it)).collect();
        shown.extend(["?", &hide_tokens(&parameters.join("&"))]);
    }
    shown
}

pub(crate) fn path(config: &Config, path: &str) -> String {
    let shown = |segment| if has_root_key(config, segment) { HIDDEN } else { segment };
    hide_tokens(&path.split('/').map(shown).collect::<Vec<_>>().join("/")).into_owned()
}

/// A client that appends a query to a URL with one puts a further name into a value.
fn parameter(config: &Config, parameter: &str) -> String {
    let mut name_start = 0;
    for (equals, _) in parameter.match_indices('=') {
        let name = percent_decode_str(&parameter[name_start..equals]).decode_utf8_lossy();
        let name = name.to_ascii_lowercase();
        if SECRET_NAMES.iter().any(|secret| name.ends_with(secret)) {
            return [&parameter[..=equals], HIDDEN].concat();
        }
        name_start = equals + 1;
    }
    if has_root_key(config, parameter) { HIDDEN } else { parameter }.to_owned()
}

/// Whether `text` is a root key, also after `name=` or `Bearer `.
fn has_root_key(config: &Config, text: &str) -> bool {
    let Some(rules) = &config.auth else { return false };
    let text = percent_decode_str(text).decode_utf8_lossy();
    let after = |separator| text.split_once(separator).map(|(_, rest)| rest);
    let mut keys = [Some(&*text), after('='), after(' ')].into_iter().flatten();
    keys.any(|key| RootKey::new(key).is_some_and(|key| rules.root_keys().any(|it| it == key.0)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::Rules;

    const KEY: &str = "hw_5d4fc321400b1454_vlBC_xeQ8wskEwcJpLvwOMFhzgZa7Eqj8E6eItOF6v8";
    const ROOT: &str = "a+root+key+of+more+than+32+characters=";

    #[test]
    fn credentials_are_hidden_and_the_rest_stays() {
        let rules = Rules { second_root: RootKey::new(ROOT), ..Rules::default() };
        let config = Config { auth: Some(rules), ..Config::default() };
        for (sent, shown) in [
            ("/v1/stream/key=1?offset=-1", "/v1/stream/key=1?offset=-1"),
            ("/demo/a?tokens=3&%zz=%7", "/demo/a?tokens=3&%zz=%7"),
            ("/demo/a?token=x&live=sse", "/demo/a?token=REDACTED&live=sse"),
            ("/demo/a?%74oke%6E=x&apiKey=y=", "/demo/a?%74oke%6E=REDACTED&apiKey=REDACTED"),
            ("/demo/a?a=1&amp;token=x", "/demo/a?a=1&amp;token=REDACTED"),
            ("/demo/a?offset=-1?token=x", "/demo/a?offset=-1?token=REDACTED"),
            ("/demo/{key}/info?t={key}&{key}", "/demo/hw_REDACTED/info?t=hw_REDACTED&hw_REDACTED"),
            ("/-/keys/{root}", "/-/keys/REDACTED"),
            ("/demo/a?t={root}&h=Bearer%20{root}&a=1", "/demo/a?REDACTED&REDACTED&a=1"),
        ] {
            let uri = sent.replace("{key}", KEY).replace("{root}", ROOT).parse().unwrap();
            assert_eq!(path_and_query(&config, &uri), shown);
        }
    }
}
