//! Sets the headers of responses.

use std::fmt;
use std::io::Write as _;
use std::sync::LazyLock;

use headwater_core::ids::Offset;
use headwater_core::state::Snapshot;
use headwater_core::wire::incarnation::IncarnationText;
use headwater_core::wire::{cors, headers as h};
use http::header::{self, HeaderName};
use http::{HeaderMap, HeaderValue, StatusCode};
use smallvec::SmallVec;

/// The longest offset, number or digest in a header, in bytes.
const SHORT_VALUE_BYTES: usize = 64;

const ZERO: HeaderValue = HeaderValue::from_static("0");

pub(crate) const TRUE: HeaderValue = HeaderValue::from_static("true");
pub(crate) const ANY: HeaderValue = HeaderValue::from_static("*");
pub(crate) const CLOSE: HeaderValue = HeaderValue::from_static("close");
pub(crate) const SANDBOX: HeaderValue = HeaderValue::from_static("sandbox");
/// The `WWW-Authenticate` for a credential that is not valid.
pub(crate) const INVALID_TOKEN: HeaderValue =
    HeaderValue::from_static("Bearer realm=\"headwater\", error=\"invalid_token\"");

pub(crate) const NO_STORE: HeaderValue = HeaderValue::from_static("no-store");
/// Caches may store the response, but must revalidate it before use.
pub(crate) const NO_CACHE: HeaderValue = HeaderValue::from_static("no-cache");

/// Sets a header to a value that is printed as visible ASCII.
pub(crate) fn insert(headers: &mut HeaderMap, name: HeaderName, value: impl fmt::Display) {
    // Printed on the stack first, since growing a string takes several allocations.
    let mut text = SmallVec::<[u8; SHORT_VALUE_BYTES]>::new();
    if write!(text, "{value}").is_ok() {
        insert_bytes(headers, name, &text);
    }
}

/// Like [`insert`], for a value that needs no printing.
pub(crate) fn insert_text(headers: &mut HeaderMap, name: HeaderName, text: &str) {
    insert_bytes(headers, name, text.as_bytes());
}

/// Like [`insert_text`], for text that was written as bytes.
pub(crate) fn insert_bytes(headers: &mut HeaderMap, name: HeaderName, text: &[u8]) {
    if let Ok(value) = HeaderValue::from_bytes(text) {
        headers.insert(name, value);
    }
}

/// Like [`insert`], for a number. Zero is frequent, and needs no allocation.
pub(crate) fn insert_number(headers: &mut HeaderMap, name: HeaderName, number: u64) {
    headers.insert(name, if number == 0 { ZERO } else { number.into() });
}

/// Sets `Content-Type`. The most frequent one needs no allocation.
pub(crate) fn content_type(headers: &mut HeaderMap, text: &str) {
    const JSON: &str = "application/json";
    if text == JSON {
        headers.insert(header::CONTENT_TYPE, const { HeaderValue::from_static(JSON) });
    } else {
        insert_text(headers, header::CONTENT_TYPE, text);
    }
}

/// Sets `Stream-Incarnation`.
pub(crate) fn incarnation(headers: &mut HeaderMap, incarnation: IncarnationText) {
    let mut text = SmallVec::<[u8; SHORT_VALUE_BYTES]>::new();
    incarnation.write(|part| text.extend_from_slice(part));
    insert_bytes(headers, h::STREAM_INCARNATION, &text);
}

/// Sets `Stream-Next-Offset`: where to read on, or the offset after an append.
pub(crate) fn next_offset(headers: &mut HeaderMap, offset: Offset) {
    insert_bytes(headers, h::STREAM_NEXT_OFFSET, &offset.digits());
}

/// Sets the headers with the offset and the digest of the visible snapshot.
pub(crate) fn snapshot(headers: &mut HeaderMap, visible: &Snapshot) {
    snapshot_offset(headers, visible);
    insert(headers, h::STREAM_SNAPSHOT_DIGEST, visible.digest);
}

pub(crate) fn snapshot_offset(headers: &mut HeaderMap, visible: &Snapshot) {
    insert_bytes(headers, h::STREAM_SNAPSHOT_OFFSET, &visible.offset.digits());
    if visible.is_placeholder() {
        headers.insert(h::STREAM_SNAPSHOT_PLACEHOLDER, TRUE);
    }
}

/// Sets the headers of a response to a CORS preflight request.
pub(crate) fn allow(request: &HeaderMap, headers: &mut HeaderMap) {
    let list = HeaderValue::from_static;
    let requested = request.get(header::ACCESS_CONTROL_REQUEST_HEADERS);
    headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, list(cors::ALLOW_METHODS));
    headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, cors::allow_headers(requested));
    headers.insert(header::ACCESS_CONTROL_MAX_AGE, list("86400"));
}

/// Sets a sandbox policy: a browser that opens stored data as a page runs none of its scripts, and
/// gives it an opaque origin. PDF is excluded, since Safari shows no PDF in a sandbox.
pub(crate) fn sandbox(headers: &mut HeaderMap) {
    let kind = headers.get(header::CONTENT_TYPE).map_or(&b""[..], HeaderValue::as_bytes);
    let kind = kind.split(|byte| *byte == b';').next().unwrap_or_default().trim_ascii();
    if !kind.eq_ignore_ascii_case(b"application/pdf") {
        headers.insert(header::CONTENT_SECURITY_POLICY, SANDBOX);
    }
}

/// Sets the headers of all responses (`protocol.md` §2.2).
pub(crate) fn common(headers: &mut HeaderMap) {
    const CORP: HeaderName = HeaderName::from_static("cross-origin-resource-policy");
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, const { HeaderValue::from_static("nosniff") });
    headers.insert(CORP, const { HeaderValue::from_static("cross-origin") });
}

/// Adds the name of a request header to `Vary`.
pub(crate) fn add_vary(headers: &mut HeaderMap, name: &str) {
    let vary = headers.get(header::VARY).and_then(|value| value.to_str().ok());
    let vary = vary.map(|vary| [vary, ", ", name].concat());
    insert_text(headers, header::VARY, vary.as_deref().unwrap_or(name));
}

/// Keeps a response to one credential out of shared caches. A browser that has stored it must
/// revalidate it, with its current credential (`protocol.md` §2.7).
pub(crate) fn keep_private(headers: &mut HeaderMap) {
    let is_private = |kept: &HeaderValue| {
        let mut directives = kept.as_bytes().split(|byte| *byte == b',');
        directives.any(|directive| matches!(directive.trim_ascii(), b"no-store" | b"private"))
    };
    let value = match headers.get(header::CACHE_CONTROL) {
        Some(kept) if is_private(kept) => return,
        // A response to a write, which is never stored.
        None => const { HeaderValue::from_static("private") },
        Some(_) => {
            add_vary(headers, "authorization");
            const { HeaderValue::from_static("private, no-cache") }
        }
    };
    headers.insert(header::CACHE_CONTROL, value);
}

/// Sets `Access-Control-Expose-Headers`. Responses that do not need it omit it, since it is longer
/// than most of them. For the same reason, a successful read or write of a stream has `*`. If the
/// page may send credentials, for which browsers ignore `*`, it names the headers that it has.
/// A 304 names all, since its list replaces that of a stored response.
pub(crate) fn expose(status: StatusCode, headers: &mut HeaderMap) {
    let is_frequent = status.is_success() && headers.contains_key(h::STREAM_NEXT_OFFSET);
    let short = match (is_frequent, headers.contains_key(header::ACCESS_CONTROL_ALLOW_CREDENTIALS))
    {
        (false, _) => None,
        (true, false) => Some(ANY),
        (true, true) => exposed_among(headers),
    };
    let list = short.unwrap_or_else(|| cors::EXPOSE_HEADERS.clone());
    headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, list);
}

/// The headers in `headers` that a page can read only if they are exposed.
fn exposed_among(headers: &HeaderMap) -> Option<HeaderValue> {
    static EXPOSED: LazyLock<HeaderMap<()>> = LazyLock::new(|| {
        let names = cors::EXPOSE_HEADERS.to_str().unwrap_or_default().split(", ");
        let safelisted = [header::CONTENT_TYPE, header::CONTENT_LENGTH];
        let names = names.filter_map(|name| name.parse::<HeaderName>().ok());
        names.filter(|name| !safelisted.contains(name)).map(|name| (name, ())).collect()
    });
    let names = headers.keys().filter(|name| EXPOSED.contains_key(*name));
    let names: SmallVec<[&str; 16]> = names.map(HeaderName::as_str).collect();
    HeaderValue::try_from(names.join(", ")).ok()
}
