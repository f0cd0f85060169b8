//! `GET /-/console/{path}`: the console. Its source is in `console/` of the repository, and its
//! built files are part of the binary.

use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode, header};

use super::health;
use crate::config::Config;
use crate::http::request::head::passes_http_10;
use crate::http::response::encode::encode;
use crate::http::response::encoders::Candidate;
use crate::http::response::respond::nothing_here;
use crate::http::{Body, Encoders, HandlerResult, Head, Reply, respond};

const PAGE: &str = include_str!("../../../console/index.html");

/// Name, content type and content. No name is that of a bucket.
const FILES: [(&str, &str, &str); 3] = [
    ("console.js", "text/javascript; charset=utf-8", include_str!("../../../console/console.js")),
    ("console.css", "text/css; charset=utf-8", include_str!("../../../console/console.css")),
    ("icon.svg", "image/svg+xml", include_str!("../../../console/icon.svg")),
];

/// The page loads only from this server, cannot be framed, and cannot turn text into markup.
const POLICY: HeaderValue = HeaderValue::from_static(
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
     base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
     require-trusted-types-for 'script'",
);

/// `GET /`: sends browsers to the console, and gives programs the version.
pub(crate) fn root(config: &Config, encoders: &Encoders, head: &Head) -> Reply {
    let accept = head.headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok());
    // Up to version 20, Java sends `text/html, image/gif, image/jpeg, *; q=.2` by default.
    let is_browser = accept.is_some_and(|it| it.starts_with("text/html") && !it.contains("q=.2"));
    let mut reply = if config.console && is_browser {
        let mut reply = respond::status(StatusCode::TEMPORARY_REDIRECT);
        reply.headers_mut().insert(header::LOCATION, HeaderValue::from_static("-/console/"));
        reply.headers_mut().insert(header::CACHE_CONTROL, respond::NO_STORE);
        reply
    } else {
        health::version(config)
    };
    encoders.vary_by(reply.headers_mut(), false);
    reply
}

/// A path that names no file is a view, and gets the page.
pub(crate) fn get(config: &Config, encoders: &Encoders, head: &Head) -> HandlerResult {
    if !config.console {
        return Err(nothing_here());
    }
    let path = head.uri.path();
    let file = FILES.iter().find(|(name, ..)| path.splitn(4, '/').nth(3) == Some(name));
    let (content_type, content) = file.map_or_else(
        || ("text/html; charset=utf-8", page(path)),
        |(_, content_type, content)| (*content_type, Bytes::from_static(content.as_bytes())),
    );
    let etag = format!("W/\"{}\"", &blake3::hash(&content).to_hex()[..16]);
    let known = head.headers.get(header::IF_NONE_MATCH).and_then(|known| known.to_str().ok());
    let mut reply = respond::status(StatusCode::NOT_MODIFIED);
    if !known.is_some_and(|known| known.contains(&etag)) {
        // A browser would keep a script that is cut.
        let compressible = !passes_http_10(head);
        let coding =
            encoders.coding(head, &Candidate { bytes: content.len() as u64, compressible });
        reply = Response::new(Body::Full(content));
        reply.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
        if let Some(compressor) = encoders.compressor(coding) {
            encode(&mut reply, compressor);
        }
    }
    let headers = reply.headers_mut();
    respond::insert(headers, header::ETAG, etag);
    headers.insert(header::CACHE_CONTROL, respond::NO_CACHE);
    headers.insert(header::CONTENT_SECURITY_POLICY, POLICY);
    headers.insert(header::REFERRER_POLICY, HeaderValue::from_static("same-origin"));
    encoders.vary_by(headers, true);
    Ok(reply)
}

/// The page for a view. Its links are relative, so that it works behind a proxy with a prefix.
fn page(path: &str) -> Bytes {
    let up = "../".repeat(path.matches('/').count().saturating_sub(2));
    PAGE.replace("\"./", &format!("\"{up}console/")).into()
}
