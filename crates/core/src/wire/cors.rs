//! The lists of the CORS headers (`protocol.md` §21). Headers of the protocol are on them by their
//! declaration in [`headers`].

use std::sync::LazyLock;

use http::{HeaderName, HeaderValue};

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

/// How the headers begin that only proxies and other nodes may set.
const RESERVED: [&str; 4] = ["x-forwarded-", "forwarded", "x-real-ip", "headwater-"];

static ALLOW_HEADERS: LazyLock<HeaderValue> =
    LazyLock::new(|| list(ALLOW_OTHERS, headers::REQUEST));

/// `Access-Control-Expose-Headers`
pub static EXPOSE_HEADERS: LazyLock<HeaderValue> =
    LazyLock::new(|| list(EXPOSE_OTHERS, headers::RESPONSE));

/// `Access-Control-Allow-Headers` for a preflight with these `Access-Control-Request-Headers`.
/// Monitoring libraries add headers of their own to each request of a page, so unknown ones pass.
pub fn allow_headers(requested: Option<&HeaderValue>) -> HeaderValue {
    let known = ALLOW_HEADERS.to_str().unwrap_or_default();
    let requested = requested.and_then(|names| names.to_str().ok()).unwrap_or_default();
    let others = requested
        .split(',')
        .filter_map(|name| HeaderName::from_bytes(name.trim().as_bytes()).ok())
        .filter(|name| !RESERVED.iter().any(|start| name.as_str().starts_with(start)))
        .filter(|name| !known.split(", ").any(|known| known == name));
    let all = others.fold(known.to_owned(), |all, name| all + ", " + name.as_str());
    HeaderValue::try_from(all).unwrap_or_else(|_| ALLOW_HEADERS.clone())
}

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
    fn a_preflight_allows_requested_headers_except_those_of_proxies() {
        let requested = "Sentry-Trace,authorization, x-forwarded-for,,a b,headwater-epoch,x-b3";
        let allowed = allow_headers(Some(&HeaderValue::from_static(requested)));
        let others = allowed.as_bytes().strip_prefix(ALLOW_HEADERS.as_bytes());
        assert_eq!(others, Some(&b", sentry-trace, x-b3"[..]));
        assert_eq!(allow_headers(None), *ALLOW_HEADERS);
    }

    #[test]
    fn cors_header_lists_have_valid_names_and_no_duplicates() {
        for list in [&ALLOW_HEADERS, &EXPOSE_HEADERS] {
            let mut names: Vec<&str> = list.to_str().unwrap().split(", ").collect();
            let all = names.len();
            names.sort_unstable();
            names.dedup();
            assert_eq!(names.len(), all, "{names:?}");
            assert!(names.iter().all(|name| HeaderName::from_lowercase(name.as_bytes()).is_ok()));
        }
    }
}
