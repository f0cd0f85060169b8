//! `GET /-/app/{path}`: the files of `headwater dev --static`. A page there has the same origin as
//! the streams.

use std::path::{Path, PathBuf};

use http::{StatusCode, header};
use percent_encoding::percent_decode_str;

use crate::common::blocking;
use crate::common::limits::Tenant;
use crate::config::Config;
use crate::http::response::respond::nothing_here;
use crate::http::{Body, Budgets, HandlerResult, Head, respond};

/// The longest file. It is read into memory.
const FILE_BYTES_MAX: u64 = 32 << 20;

pub(crate) async fn get(config: &Config, budgets: &Budgets, head: &Head) -> HandlerResult {
    let dir = config.dev.as_ref().and_then(|dev| dev.static_dir.as_ref());
    let raw = head.uri.path().splitn(4, '/').nth(3).unwrap_or_default();
    let mut file = dir.and_then(|dir| below(dir, raw)).ok_or_else(nothing_here)?;
    if file.is_dir() {
        // Relative links of the page need the slash.
        if let Some(folder) = head.uri.path().rsplit('/').next().filter(|last| !last.is_empty()) {
            let query = head.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
            let mut reply = respond::status(StatusCode::TEMPORARY_REDIRECT);
            respond::insert(reply.headers_mut(), header::LOCATION, format!("./{folder}/{query}"));
            return Ok(reply);
        }
        file.push("index.html");
    }
    let found =
        file.metadata().ok().filter(|found| found.is_file() && found.len() <= FILE_BYTES_MAX);
    let memory = budgets
        .response_memory()
        .for_piece(Tenant::SOLE, found.ok_or_else(nothing_here)?.len())
        .await;
    let media_type = content_type(&file);
    let bytes =
        blocking::spawn(move || std::fs::read(file).ok()).await?.ok_or_else(nothing_here)?;
    Ok(respond::uncached(StatusCode::OK, media_type, Body::Full(memory.hold(bytes.into()))))
}

/// The file that a percent-encoded path names in `dir`. `None` for hidden files, and for `..`.
fn below(dir: &Path, raw: &str) -> Option<PathBuf> {
    let path = percent_decode_str(raw).decode_utf8().ok()?;
    path.split('/')
        .try_fold(dir.to_owned(), |dir, name| (!name.starts_with('.')).then(|| dir.join(name)))
}

fn content_type(file: &Path) -> &'static str {
    match file.extension().and_then(|extension| extension.to_str()).unwrap_or_default() {
        "html" => "text/html; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "js" | "mjs" => "text/javascript; charset=utf-8",
        "txt" | "md" => "text/plain; charset=utf-8",
        "json" | "map" => "application/json",
        "wasm" => "application/wasm",
        "svg" => "image/svg+xml",
        "png" => "image/png",
        "jpg" | "jpeg" => "image/jpeg",
        _ => "application/octet-stream",
    }
}
