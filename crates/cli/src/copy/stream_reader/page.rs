//! Splits a page into messages as it arrives. Some servers send a whole stream as one page.

use std::io::{BufRead, Read as _};

use headwater_core::json::RawJson;

use crate::client::page::{FRAMES, each_frame};
use crate::client::{Response, json_body};
use crate::copy::cut::PIECE_BYTES_MAX;
use crate::failure::{Exit, Failure, Outcome};
use crate::json::media_type;

pub(super) type Each<'a> = &'a mut dyn FnMut(&[u8]) -> Outcome;

/// The media types of pages that have one JSON message on each line.
const LINES: [&str; 4] =
    ["application/x-ndjson", "application/ndjson", "application/jsonl", "application/x-jsonlines"];

/// `into_body` is [`Response::into_reader`] or [`Response::into_spool`].
pub(crate) fn frames<R: BufRead>(
    response: Response,
    into_body: impl FnOnce(Response) -> R,
    each: Each<'_>,
) -> Outcome {
    if media_type(response.promised("content-type")?) != FRAMES {
        return Err(response
            .protocol_error("the server does not send the boundaries of messages")
            .hint("let the proxy pass on the headers Accept and Content-Type"));
    }
    let lost = response.on_lost();
    each_frame(into_body(response), lost, each)
}

pub(super) fn array(response: Response, each: Each<'_>) -> Outcome {
    json_body::elements(response, |element: RawJson<String>| each(element.0.as_bytes()))
}

pub(super) fn has_lines(response: &Response) -> bool {
    let found = media_type(response.header("content-type").unwrap_or_default());
    LINES.iter().any(|known| known.eq_ignore_ascii_case(found))
}

/// A page can begin and end inside a line. `line` is the incomplete line at the end of the previous
/// page, and becomes that of this one. Returns the length of the page.
pub(super) fn lines(
    response: Response,
    line: &mut Vec<u8>,
    each: Each<'_>,
) -> Result<u64, Failure> {
    let lost = response.on_lost();
    let too_long = response.protocol_error("a line is longer than 1 GiB");
    let mut body = response.into_reader();
    let mut len = 0;
    loop {
        let room = (json_body::VALUE_BYTES_MAX - line.len()) as u64;
        let read = body.by_ref().take(room).read_until(b'\n', line);
        len += read.map_err(|error| lost(&error))? as u64;
        if !line.ends_with(b"\n") {
            return if line.len() < json_body::VALUE_BYTES_MAX { Ok(len) } else { Err(too_long) };
        }
        json_line(line, each)?;
        line.clear();
    }
}

/// Passes on the JSON value of a line as one message, even if it is an array. A blank line has
/// none.
pub(super) fn json_line(line: &[u8], each: Each<'_>) -> Outcome {
    if line.trim_ascii().is_empty() {
        return Ok(());
    }
    let value: RawJson<&str> = serde_json::from_slice(line).map_err(|error| {
        Failure::because(Exit::Failed, "a line of the source is not one JSON value", &error)
    })?;
    each(value.0.as_bytes())
}

pub(super) fn pieces(response: Response, each: Each<'_>) -> Outcome {
    let lost = response.on_lost();
    let (mut body, mut piece) = (response.into_reader(), Vec::new());
    let limit = PIECE_BYTES_MAX as u64;
    while body.by_ref().take(limit).read_to_end(&mut piece).map_err(|e| lost(&e))? > 0 {
        each(&piece)?;
        piece.clear();
    }
    Ok(())
}
