//! The incarnation that a request names (`protocol.md` §7.1).

use http::HeaderMap;

use super::{Fields, STREAM_INCARNATION, rare};
use crate::invalid::{Invalid, code};
use crate::wire::query::StreamQuery;

/// The text of the parameter `incarnation`, of `Stream-Incarnation`, or of both.
pub fn requested_incarnation<'a>(
    query: &'a StreamQuery,
    headers: &'a HeaderMap,
) -> Result<Option<&'a str>, Invalid> {
    let parameter = query.incarnation.as_ref().map_err(Invalid::clone)?.as_deref();
    if rare(headers, &STREAM_INCARNATION).is_none() {
        return Ok(parameter);
    }
    let header = Fields::of(headers).one(&STREAM_INCARNATION)?.unwrap_or_default();
    if header.is_empty() {
        return Ok(parameter);
    }
    if parameter.is_some_and(|parameter| parameter != header) {
        let detail = "the header stream-incarnation must not differ from the parameter incarnation";
        return Err(Invalid::new(code::INVALID_HEADER, detail));
    }
    Ok(Some(header))
}
