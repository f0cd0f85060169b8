//! Searches the messages, the snapshot and the attributes of one stream.

use std::io;

use headwater_contract::{Snapshot, member};
use headwater_core::content::{ContentType, Mode};
use http::Method;
use serde::de::IgnoredAny;
use serde_json::Value;

use super::search::{Matches, Search};
use super::text::Text;
use crate::address::StreamAddress;
use crate::client::incarnation::Pin;
use crate::client::page::{FRAMES, PAGE_BYTES, PAGE_BYTES_MAX, has_frames, offset_number};
use crate::client::{ATTRIBUTES_BYTES_MAX, Call, Client, batch, retry, snapshot_body, typed};
use crate::failure::{Exit, Failure};
use crate::json;
use crate::parallel::pipeline;

/// The result of the search of a snapshot.
pub(super) struct SearchedSnapshot {
    pub(super) digest: String,
    pub(super) is_json: bool,
    pub(super) matches: Matches,
}

/// Reads one incarnation of a stream. Its requests name the incarnation, so no cache can answer
/// them with a page from before a redaction.
pub(super) struct Reader<'a> {
    client: &'a Client,
    stream: &'a StreamAddress,
    pin: Pin,
    pub(super) info: Value,
}

/// The frames of whole messages.
struct Page {
    start: u64,
    end: u64,
    frames: Vec<u8>,
}

impl<'a> Reader<'a> {
    /// Runs `read`, and repeats it if the stream or its snapshot is replaced meanwhile. Returns
    /// `None` if the stream is deleted or has expired.
    pub(super) fn with<T>(
        client: &'a Client,
        stream: &'a StreamAddress,
        read: impl Fn(&Self) -> Result<T, Failure>,
    ) -> Result<Option<T>, Failure> {
        retry::while_stale(|| match Self::open(client, stream).and_then(|reader| read(&reader)) {
            Err(failure) if is_gone(&failure) => Ok(None),
            Err(failure) if failure.is_conflict() => Err(failure.stale()),
            read => read.map(Some),
        })
    }

    fn open(client: &'a Client, stream: &'a StreamAddress) -> Result<Self, Failure> {
        let reader = Self { client, stream, pin: Pin::default(), info: Value::Null };
        let info = reader.get(Some("info")).send_with_retries()?.json()?;
        Ok(Self { info, ..reader })
    }

    /// Starts a request about this incarnation. `verb` completes "cannot … the stream".
    pub(super) fn call(&self, method: Method, resource: Option<&str>, verb: &str) -> Call<'a> {
        let what = format!("{verb} {}", self.stream);
        self.client.stream_call(method, self.stream, resource, what).pinned(&self.pin)
    }

    fn get(&self, resource: Option<&str>) -> Call<'a> {
        self.call(Method::GET, resource, "search")
    }

    pub(super) fn member<'s, T>(
        &'s self,
        name: &str,
        convert: fn(&'s Value) -> Option<T>,
    ) -> Result<T, Failure> {
        convert(&self.info[name]).ok_or_else(|| {
            Failure::new(Exit::Failed, format!("cannot search {}", self.stream.printable()))
                .causes([format!("its details lack {name}; is this a Headwater server?")])
        })
    }

    pub(super) fn is_closed(&self) -> bool {
        self.info[member!(StreamEntry.status)] == "Closed"
    }

    pub(super) fn attributes(&self) -> Result<Vec<u8>, Failure> {
        self.get(Some("attrs")).send_with_retries()?.json_text(ATTRIBUTES_BYTES_MAX)
    }

    /// `None` if the stream has no snapshot, or only a placeholder.
    pub(super) fn search_snapshot(&self, text: &Text) -> Result<Option<SearchedSnapshot>, Failure> {
        let snapshot: Option<Snapshot> = typed::parse(&self.info[member!(StreamInfo.snapshot)])?;
        if snapshot.is_none_or(|snapshot| snapshot.placeholder) {
            return Ok(None);
        }
        // The server redirects to the newest snapshot, which may be later than that in `info`.
        let mut response = self.get(Some("snapshot")).send_with_retries()?;
        let body = snapshot_body::receive(&mut response, self.get(Some("info")), PAGE_BYTES_MAX)?;
        let body = json::without_mark(&body);
        let is_json = serde_json::from_slice::<IgnoredAny>(body).is_ok();
        let mode = match mode_of(response.header("content-type").unwrap_or_default()) {
            _ if is_json => Mode::Json,
            Mode::Json | Mode::Text => Mode::Text,
            Mode::Binary => Mode::Binary,
        };
        Ok(Some(SearchedSnapshot {
            digest: response.promised("stream-snapshot-digest")?.to_owned(),
            is_json,
            matches: Search::of_document(text.pattern(), mode, body),
        }))
    }

    /// Searches each page while it requests the next one. It stops at the tail that the stream had
    /// at the beginning, so that a fast writer cannot keep it busy.
    pub(super) fn search_messages(&self, text: &Text) -> Result<Matches, Failure> {
        let mode = mode_of(self.member(member!(StreamEntry.content_type), Value::as_str)?);
        let is_json = mode == Mode::Json;
        let tail = self.member(member!(StreamEntry.tail_offset), Value::as_u64)?;
        let mut next = self.member(member!(StreamEntry.retained_offset), Value::as_u64)?;
        let (mut search, mut searched_end) = (Search::new(text.pattern(), mode), next);
        let request_pages = |pass: &dyn Fn(Page) -> Result<(), Failure>| {
            while next < tail {
                match self.page(next, is_json) {
                    Ok(page) => {
                        next = page.end;
                        pass(page)?;
                    }
                    Err(failure) => {
                        let retained = failure.retained_offset().and_then(offset_number);
                        next = retained.filter(|retained| *retained > next).ok_or(failure)?;
                    }
                }
            }
            Ok(())
        };
        pipeline(request_pages, |page: Page| {
            if page.start != searched_end {
                // All that was searched so far has been discarded meanwhile.
                search = Search::new(text.pattern(), mode);
            }
            searched_end = page.start;
            for message in page.messages() {
                search.add(searched_end, message);
                searched_end += stored_len(message, is_json);
            }
            Ok(())
        })?;
        Ok(search.finish())
    }

    fn page(&self, start: u64, is_json: bool) -> Result<Page, Failure> {
        let call = self.get(None).header("accept", FRAMES).query("max_bytes", PAGE_BYTES);
        let mut response = call.query("offset", format!("{start:020}")).send_with_retries()?;
        let end = offset_number(response.promised("stream-next-offset")?);
        let Some(end) = end.filter(|end| *end > start && has_frames(&response)) else {
            return Err(response.protocol_error(format_args!("got no frames at offset {start}")));
        };
        let page = Page { start, end, frames: response.bytes(PAGE_BYTES_MAX)? };
        // With a wrong length, the ranges would overwrite other data.
        if page.messages().map(|it| stored_len(it, is_json)).sum::<u64>() != end - start {
            let error = io::Error::other("its messages do not add up to its offsets");
            return Err(response.on_lost()(&error));
        }
        Ok(page)
    }
}

impl Page {
    fn messages(&self) -> impl Iterator<Item = &[u8]> {
        let mut frames = &self.frames[..];
        std::iter::from_fn(move || batch::take_frame(&mut frames))
    }
}

fn mode_of(content_type: &str) -> Mode {
    ContentType::parse(content_type).map_or(Mode::Binary, |content| content.mode())
}

/// Offsets count a separator after each JSON message.
fn stored_len(message: &[u8], is_json: bool) -> u64 {
    message.len() as u64 + u64::from(is_json)
}

/// Whether the server says that the stream does not exist. A bare 404 can be that of a proxy.
pub(super) fn is_gone(failure: &Failure) -> bool {
    matches!(failure.code(), Some("STREAM_NOT_FOUND" | "STREAM_DELETED" | "BUCKET_NOT_FOUND"))
}
