//! The lists of the CORS headers (`protocol.md` §21). Headers of the protocol are on them by their
//! declaration in [`headers`].

use std::sync::LazyLock;

use http::HeaderValue;

use super::headers::{self, Described};

/// `Access-Control-Allow-Methods`
pub const ALLOW_METHODS: &str = "GET, POST, PUT, PATCH, DELETE, HEAD, OPTIONS";

/// Request headers of other standards that the server reads, and those of a browser's reload.
const ALLOW_OTHERS: &str = "content-type, authorization, if-match, if-none-match, prefer, accept, \
    range, if-range, last-event-id, traceparent, tracestate, baggage, x-request-id, cache-control, \
    pragma";

/// Response headers of other standards that a client may need.
const EXPOSE_OTHERS: &str = "etag, location, content-type, content-encoding, vary, retry-after, \
    link, accept-ranges, content-range, content-length, allow, www-authenticate, x-request-id";

/// `Access-Control-Allow-Headers`
pub static ALLOW_HEADERS: LazyLock<HeaderValue> =
    LazyLock::new(|| list(ALLOW_OTHERS, headers::REQUEST));

/// `Access-Control-Expose-Headers`
pub static EXPOSE_HEADERS: LazyLock<HeaderValue> =
    LazyLock::new(|| list(EXPOSE_OTHERS, headers::RESPONSE));

/// Made once, so that it is static: cloning one for a response then counts no references.
fn list(others: &str, own: &[Described]) -> HeaderValue {
    let names = own.iter().chain(headers::BOTH).map(|header| header.name);
    let names: Vec<&str> = std::iter::once(others).chain(names).collect();
    HeaderValue::from_static(names.join(", ").leak())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cors_header_lists_have_valid_names_and_no_duplicates() {
        for list in [&ALLOW_HEADERS, &EXPOSE_HEADERS] {
            let mut names: Vec<&str> = list.to_str().unwrap().split(", ").collect();
            let all = names.len();
            names.sort_unstable();
            names.dedup();
            assert_eq!(names.len(), all, "{names:?}");
            assert!(
                names.iter().all(|name| http::HeaderName::from_lowercase(name.as_bytes()).is_ok())
            );
        }
    }
}
