//! Searches the messages, the snapshot and the attributes of one stream.

use std::fmt;
use std::io;

use headwater_contract::{Snapshot, member};
use http::Method;
use serde::de::IgnoredAny;
use serde_json::Value;

use super::search::{Matches, RANGES_MAX, Search};
use super::text::Text;
use crate::address::StreamAddress;
use crate::client::incarnation::Pin;
use crate::client::page::{FRAMES, PAGE_BYTES, PAGE_BYTES_MAX, has_frames, offset_number};
use crate::client::{ATTRIBUTES_BYTES_MAX, Call, Client, batch, retry, snapshot_body, typed};
use crate::failure::{Exit, Failure};
use crate::json;
use crate::output::screen::say;
use crate::parallel::pipeline;

/// Where a stream has the text.
pub(super) struct Finding {
    pub(super) stream: StreamAddress,
    pub(super) incarnation: String,
    pub(super) messages: Matches,
    attributes: Matches,
    is_in_snapshot: bool,
    pub(super) has_forks: bool,
    /// The path of its source, if the stream has inherited a match.
    pub(super) source_path: Option<String>,
}

/// The result of the search of a snapshot.
pub(super) struct SearchedSnapshot {
    pub(super) digest: String,
    pub(super) is_json: bool,
    pub(super) has_text: bool,
}

/// Reads one incarnation of a stream. Its requests name the incarnation, so no cache can answer
/// them with a page from before a redaction.
pub(super) struct Reader<'a> {
    client: &'a Client,
    stream: &'a StreamAddress,
    pin: Pin,
    info: Value,
}

/// The frames of whole messages.
struct Page {
    start: u64,
    end: u64,
    frames: Vec<u8>,
}

impl Finding {
    /// `None` if the stream is deleted or has expired.
    pub(super) fn of(
        client: &Client,
        stream: &StreamAddress,
        text: &Text,
    ) -> Result<Option<Self>, Failure> {
        Reader::with(client, stream, |reader| {
            let messages = reader.search_messages(text)?;
            let attributes = Search::of_document(text.patterns(), true, &reader.attributes()?);
            let source = &reader.info[member!(StreamInfo.source)];
            let is_inherited = |end| messages.ranges().first().is_some_and(|it| it.start < end);
            let has_inherited =
                source[member!(ForkSource.offset)].as_u64().is_some_and(is_inherited);
            let source_path = source[member!(ForkSource.path)].as_str().filter(|_| has_inherited);
            Ok(Self {
                stream: stream.clone(),
                incarnation: reader.member(member!(StreamEntry.incarnation), Value::as_str)?.into(),
                is_in_snapshot: reader.search_snapshot(text)?.is_some_and(|it| it.has_text),
                has_forks: reader.info[member!(StreamInfo.has_forks)] == true,
                source_path: source_path.map(str::to_owned),
                messages,
                attributes,
            })
        })
    }

    pub(super) fn has_text(&self) -> bool {
        !self.messages.is_empty() || !self.attributes.is_empty() || self.is_in_snapshot
    }

    pub(super) fn can_clean_messages(&self) -> bool {
        !self.messages.ranges().is_empty()
    }

    /// A change of the attributes must not send the text, so it has to remove every match.
    pub(super) fn can_clean_attributes(&self) -> bool {
        !self.attributes.ranges().is_empty() && self.attributes.outside().is_none()
    }

    /// Why the stream still has the text after the command's redactions.
    pub(super) fn obstacles(&self) -> Vec<String> {
        let mut obstacles = Vec::new();
        if self.messages.has_too_many() {
            obstacles.push(format!("it is in more than {RANGES_MAX} ranges, which is the limit"));
        } else if self.can_clean_messages() || self.can_clean_attributes() {
            obstacles.push("it comes back after each redaction; stop the writer".to_owned());
        } else if self.is_in_snapshot {
            obstacles.push("the snapshot has it, and covers no message to redact".to_owned());
        }
        if let Some(offset) = self.messages.outside() {
            obstacles.push(format!("at offset {offset}, it is not inside one JSON string"));
        }
        if self.attributes.outside().is_some() {
            let why = "in the attributes, it is not inside one JSON string";
            obstacles.push(format!("{why}; change them with `headwater attrs set`"));
        }
        obstacles
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let in_messages = match self.messages.ranges() {
            [] => (!self.messages.is_empty()).then(|| "its messages".to_owned()),
            [only] => Some(format!("1 range at offset {}", only.start)),
            all @ [first, ..] => Some(format!("{} ranges from offset {}", all.len(), first.start)),
        };
        let places = [
            in_messages.as_deref(),
            self.is_in_snapshot.then_some("its snapshot"),
            (!self.attributes.is_empty()).then_some("its attributes"),
        ];
        let places: Vec<&str> = places.into_iter().flatten().collect();
        write!(formatter, "{} has the text in {}", self.stream.printable(), places.join(", "))
    }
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

    fn member<'s, T>(
        &'s self,
        name: &str,
        convert: fn(&'s Value) -> Option<T>,
    ) -> Result<T, Failure> {
        convert(&self.info[name]).ok_or_else(|| {
            Failure::new(Exit::Failed, format!("cannot search {}", self.stream.printable()))
                .causes([format!("its details lack {name}; is this a Headwater server?")])
        })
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
        Ok(Some(SearchedSnapshot {
            digest: response.promised("stream-snapshot-digest")?.to_owned(),
            is_json,
            has_text: !Search::of_document(text.patterns(), is_json, body).is_empty(),
        }))
    }

    /// Searches each page while it requests the next one. It stops at the tail that the stream had
    /// at the beginning, so that a fast writer cannot keep it busy.
    fn search_messages(&self, text: &Text) -> Result<Matches, Failure> {
        let is_json = json::is_json(self.member(member!(StreamEntry.content_type), Value::as_str)?);
        let tail = self.member(member!(StreamEntry.tail_offset), Value::as_u64)?;
        let mut next = self.member(member!(StreamEntry.retained_offset), Value::as_u64)?;
        let (mut search, mut searched_end) = (Search::new(text.patterns(), is_json), next);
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
                search = Search::new(text.patterns(), is_json);
            }
            searched_end = page.start;
            for message in page.messages() {
                search.add(searched_end, message);
                searched_end += stored_len(message, is_json);
            }
            Ok(())
        })?;
        if search.has_forgotten() {
            say(text.hide(&format!(
                "warning: {} has so many JSON paths that the search misses a text whose pieces are \
                 far apart",
                self.stream.printable()
            )));
        }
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

/// Offsets count a separator after each JSON message.
fn stored_len(message: &[u8], is_json: bool) -> u64 {
    message.len() as u64 + u64::from(is_json)
}

/// Whether the server says that the stream does not exist. A bare 404 can be that of a proxy.
pub(super) fn is_gone(failure: &Failure) -> bool {
    matches!(failure.code(), Some("STREAM_NOT_FOUND" | "STREAM_DELETED" | "BUCKET_NOT_FOUND"))
}
