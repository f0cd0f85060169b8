//! Reads a whole stream from a server, for `import` and `export`.

mod bootstrap;
mod boundaries;
mod head;
mod length;
mod other_server;
pub(crate) mod page;
mod records;
mod resume;

use std::cell::Cell;
use std::io::Read;

use headwater_client::escape;
use headwater_client::internal::ResponseForm;
use headwater_core::values::Properties;
use headwater_core::wire::headers::Fields;
use http::Method;

use self::length::LengthCheck;
use self::page::Each;
use self::resume::Resume;
use crate::address::StreamAddress;
use crate::client::incarnation::Pin;
use crate::client::page::{FRAMES, FRAMES_OR_PLAIN, PAGE_BYTES, has_frames, reaches};
use crate::client::snapshot_body::SnapshotBody;
use crate::client::{Call, Client, EARLIEST, Response, retry, snapshot};
use crate::copy::copy_of::{CopyOf, SourcePath};
use crate::copy::keys::{Key, Producers};
use crate::copy::original::{Original, Position};
use crate::failure::{Failure, Outcome};
use crate::json;

/// Where a stream is on its server.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Location<'a> {
    Headwater(&'a StreamAddress),
    /// A path on another server of the base protocol. Its offsets can have any form.
    Other(&'a str),
}

/// A stream, with its metadata at the time it was opened.
pub(crate) struct StreamReader<'a> {
    client: &'a Client,
    location: Location<'a>,
    pub(crate) pin: Pin,
    pub(crate) head: Response,
    pub(crate) content_type: String,
    is_json: bool,
    pub(crate) properties: Properties,
    /// Where the retained messages begin, if readers cannot start at `-1`.
    start: Option<Marker>,
    /// Where the application's snapshot is.
    snapshot: Option<Marker>,
    /// Cleared when a read passes on bytes whose message boundaries the server does not show.
    has_boundaries: Cell<bool>,
    /// Whether the requests for the attributes have kept failing.
    withholds_attributes: Cell<bool>,
    lengths: LengthCheck,
}

/// A place in a stream.
struct Marker {
    /// As the server writes it.
    offset: String,
    /// The offset of this place in a copy on Headwater.
    position: u64,
}

/// The end of a page.
struct ReadSoFar {
    offset: String,
    is_last: bool,
    /// The start of a JSON line that the next page continues.
    partial_line: Vec<u8>,
}

/// A snapshot of the application.
pub(crate) struct Snapshot {
    pub(crate) offset: u64,
    pub(crate) digest: String,
    pub(crate) content_type: String,
}

/// Maximum attributes, far above the server's limit.
const ATTRIBUTES_BYTES_MAX: u64 = 1 << 20;

impl<'a> StreamReader<'a> {
    pub(crate) fn open(client: &'a Client, location: Location<'a>) -> Result<Self, Failure> {
        Self::open_pinned(client, location, Pin::default())
    }

    /// Opens a stream that has to exist. The error says whether it is missing, or its bucket.
    pub(crate) fn open_source(
        client: &'a Client,
        location: Location<'a>,
        pin: &Pin,
    ) -> Result<Self, Failure> {
        Self::open_pinned(client, location, pin.clone()).map_err(|failure| match location {
            Location::Headwater(_) if failure.is_missing() => {
                location.call(client, Method::GET, None, pin).explain_head(failure)
            }
            _ => failure,
        })
    }

    pub(crate) fn open_pinned(
        client: &'a Client,
        location: Location<'a>,
        pin: Pin,
    ) -> Result<Self, Failure> {
        let call = |method| location.call(client, method, None, &pin);
        let head = match head::send(call(Method::HEAD)) {
            // Many callers only look whether the stream exists.
            Err(failure) if failure.is_refusal() && !failure.is_missing() => {
                return Err(call(Method::GET).explain_head(failure));
            }
            head => head?,
        };
        let content_type = head.promised("content-type")?.to_owned();
        head.promised("stream-next-offset")?;
        let counts_bytes =
            matches!(location, Location::Headwater(_)) || Self::is_like_ursula(&head);
        let is_json = json::is_json(&content_type);
        let mut reader = Self {
            lengths: LengthCheck::new(counts_bytes, is_json),
            client,
            location,
            pin,
            head,
            content_type,
            is_json,
            properties: Properties::default(),
            start: None,
            snapshot: None,
            has_boundaries: Cell::new(true),
            withholds_attributes: Cell::new(false),
        };
        if reader.is_headwater() {
            head::warn_if_converted(&reader.head);
            let properties = Fields::of(reader.head.headers()).properties();
            reader.properties = properties.map_err(|why| reader.head.protocol_error(why))?;
            reader.start = reader.marker("stream-retained-offset");
            reader.snapshot = snapshot::application_digest(&reader.head)
                .and(reader.marker("stream-snapshot-offset"));
        } else {
            reader.properties.is_imported = true;
            reader.start = reader.find_start()?;
            reader.snapshot = reader.find_snapshot()?;
        }
        Ok(reader)
    }

    /// Its settings, as the source of a copy.
    pub(crate) fn original(&self) -> Original {
        let header = |name| self.head.header(name).map(str::to_owned);
        let record = self.head.number("stream-record-first").as_u64();
        // A copy that begins at offset 0 has no earlier records.
        let record = record.filter(|record| *record <= self.retained()).unwrap_or(0);
        Original {
            content_type: self.content_type.clone(),
            incarnation: self.pin.identity().map(str::to_owned),
            path: self.path().map(SourcePath::of),
            trimmed_at: self.is_trimmed().then(|| Position { offset: self.retained(), record }),
            has_snapshot: self.snapshot_offset().is_some(),
            properties: self.properties.clone(),
            ttl: header("stream-ttl"),
            expires_at: header("stream-expires-at"),
            rule: self.retention_rule().map(str::to_owned),
            is_awaited: header("stream-retention-waits-for")
                .is_some_and(|reason| reason.starts_with("subscription")),
        }
    }

    pub(crate) fn is_headwater(&self) -> bool {
        matches!(self.location, Location::Headwater(_))
    }

    /// Whether the server has shown where each message ends that was read.
    pub(crate) fn has_boundaries(&self) -> bool {
        self.has_boundaries.get()
    }

    /// Whether the offsets of the server have confirmed the length of each page that was read.
    pub(crate) fn has_confirmed_length(&self) -> bool {
        self.lengths.is_exact()
    }

    /// Whether the source may have attributes that [`Self::attributes`] could not read.
    pub(crate) fn withholds_attributes(&self) -> bool {
        self.withholds_attributes.get()
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.head.flag("stream-closed")
    }

    pub(crate) fn is_imported(&self) -> bool {
        self.properties.is_imported
    }

    /// Whether readers cannot start at `-1`. This includes a template at offset 0.
    pub(crate) fn is_trimmed(&self) -> bool {
        self.start.is_some()
    }

    /// Whether another server has discarded a number of bytes that its offsets do not show.
    pub(crate) fn has_unknown_start(&self) -> bool {
        !self.is_headwater() && self.is_trimmed() && self.retained() == 0
    }

    /// The incarnation of the stream that this is a copy of.
    pub(crate) fn source_incarnation(&self) -> Option<&str> {
        CopyOf::of(&self.properties).incarnation
    }

    /// The path on another server that this stream has, or is a copy of.
    pub(crate) fn source_path(&self) -> Option<SourcePath> {
        self.path().map(SourcePath::of).or(CopyOf::of(&self.properties).path)
    }

    /// Opens the stream at `path` of the same server, which is not Headwater.
    pub(crate) fn open_beside<'p>(&'p self, path: &'p str) -> Result<StreamReader<'p>, Failure> {
        StreamReader::open(self.client, Location::Other(path))
    }

    /// Its path, if its server is not Headwater.
    pub(crate) fn path(&self) -> Option<&str> {
        match self.location {
            Location::Headwater(_) => None,
            Location::Other(path) => Some(path),
        }
    }

    /// The offset of the application's snapshot.
    pub(crate) fn snapshot_offset(&self) -> Option<u64> {
        self.snapshot.as_ref().map(|snapshot| snapshot.position)
    }

    /// Its end, if the offsets of the server count bytes.
    pub(crate) fn tail(&self) -> Option<u64> {
        self.marker("stream-next-offset").map(|tail| tail.position)
    }

    pub(crate) fn is_json(&self) -> bool {
        self.is_json
    }

    /// How far `message` moves the offset. A JSON message has a separator behind it.
    pub(crate) fn stored_len(&self, message: &[u8]) -> u64 {
        message.len() as u64 + u64::from(self.is_json())
    }

    /// The number of discarded bytes.
    pub(crate) fn retained(&self) -> u64 {
        self.start.as_ref().map_or(0, |start| start.position)
    }

    /// The number of readable bytes, if the offsets of the server show it.
    pub(crate) fn len(&self) -> Option<u64> {
        self.tail()?.checked_sub(self.retained())
    }

    pub(crate) fn retention_rule(&self) -> Option<&str> {
        self.extension("stream-retention")
    }

    /// The attributes as JSON text, unless there are none.
    pub(crate) fn attributes(&self) -> Result<Option<Vec<u8>>, Failure> {
        let Location::Headwater(_) = self.location else { return self.optional_attributes() };
        let text = self.resource(Method::GET, "attrs")?.json_text(ATTRIBUTES_BYTES_MAX)?;
        Ok(Some(text).filter(|text| text != b"{}"))
    }

    /// The idempotency keys of a stream of Headwater. `None` if the credential may not list them.
    pub(crate) fn keys(&self) -> Result<Option<Vec<Key>>, Failure> {
        Ok(Producers::list(self.call(Method::GET, Some("producers")))?.map(Producers::into_keys))
    }

    pub(crate) fn snapshot(&self) -> Result<Option<Snapshot>, Failure> {
        let Some(marker) = &self.snapshot else { return Ok(None) };
        if !self.is_headwater() {
            return retry::repeatable(|| self.digest_snapshot(marker)).map(Some);
        }
        let digest = self.head.promised("stream-snapshot-digest")?.to_owned();
        let head = self.snapshot_at(Method::HEAD, marker)?;
        let content_type = head.promised("content-type")?.to_owned();
        Ok(Some(Snapshot { offset: marker.position, digest, content_type }))
    }

    pub(crate) fn snapshot_body(&self, snapshot: &Snapshot) -> Result<impl Read, Failure> {
        let marker = self.snapshot.as_ref().ok_or_else(Failure::snapshot_replaced)?;
        let response = self.snapshot_at(Method::GET, marker)?;
        if self.is_headwater() && response.promised("stream-snapshot-digest")? != snapshot.digest {
            return Err(Failure::snapshot_replaced());
        }
        let info = self.is_headwater().then(|| self.call(Method::GET, Some("info")));
        Ok(SnapshotBody::new(response, info, Response::into_reader))
    }

    fn snapshot_at(&self, method: Method, marker: &Marker) -> Result<Response, Failure> {
        let name = format!("snapshot/{}", escape(&marker.offset));
        let missing = match self.resource(method, &name) {
            Err(failure) if failure.is_missing() => failure,
            response => return response,
        };
        // Fails if the whole stream is gone.
        let current = Self::open_pinned(self.client, self.location, self.pin.clone())?;
        let is_same = current.snapshot.is_some_and(|snapshot| snapshot.offset == marker.offset);
        // A proxy in front of another server may not pass on this route.
        Err(if is_same && !self.is_headwater() { missing } else { Failure::snapshot_replaced() })
    }

    /// Calls `each` once for each message from `offset` on, by default from the first readable
    /// one. It reads at least up to where the stream ended when it was opened.
    pub(crate) fn each_message(
        &self,
        offset: Option<u64>,
        mut each: impl FnMut(&[u8]) -> Outcome,
    ) -> Outcome {
        if !self.is_headwater() && !self.is_json() {
            return self.each_byte_message(&mut each);
        }
        self.each_piece(offset, each).map(drop)
    }

    /// Like [`Self::each_message`], but cuts the text and binary data of another server anywhere.
    /// Returns the offset at which it has stopped.
    pub(crate) fn each_piece(
        &self,
        offset: Option<u64>,
        mut each: impl FnMut(&[u8]) -> Outcome,
    ) -> Result<String, Failure> {
        let offset = offset.map(|offset| format!("{offset:020}"));
        let tail = self.head.promised("stream-next-offset")?;
        self.read_pages(offset.as_deref().unwrap_or(self.start_offset()), tail, &mut each)
    }

    /// Reads from `offset` to at least `tail`. Returns the offset at which it has stopped.
    fn read_pages(&self, offset: &str, tail: &str, each: Each<'_>) -> Result<String, Failure> {
        let mut resume = Resume::default();
        let mut end =
            ReadSoFar { offset: offset.to_owned(), is_last: false, partial_line: Vec::new() };
        while !end.is_last {
            end = resume.read(each, |each| self.read_page(&end, tail, each))?;
        }
        length::check_end(&end.offset, tail)?;
        Ok(end.offset)
    }

    fn read_page(
        &self,
        previous: &ReadSoFar,
        tail: &str,
        each: Each<'_>,
    ) -> Result<ReadSoFar, Failure> {
        let response = self
            .call(Method::GET, None)
            .query("offset", &previous.offset)
            .query_if("max_bytes", self.sends_whole_reads().then_some(PAGE_BYTES))
            .header_if("accept", self.is_headwater().then_some(FRAMES))
            .header_if("accept", self.may_have_frames().then_some(FRAMES_OR_PLAIN))
            .send_with_retries()
            .map_err(|failure| self.stale_if_trimmed(failure))?;
        let offset = response.promised("stream-next-offset")?.to_owned();
        let ends_message = response.flag("stream-up-to-date") || offset == tail;
        // Writers can be faster than this reader, which then is never up to date.
        let is_enough = ends_message || reaches(&offset, tail);
        let needs_more = !is_enough || (!ends_message && !previous.partial_line.is_empty());
        if needs_more && offset == previous.offset {
            let why = format_args!("the server returned no progress at offset {offset}");
            return Err(response.protocol_error(why));
        }
        if is_enough {
            response.check_reaches(tail)?;
        }
        let mut partial_line = previous.partial_line.clone();
        let len = self.split_page(response, &mut partial_line, each)?;
        self.lengths.page(&previous.offset, &offset, len)?;
        if ends_message {
            // The last line needs no line feed.
            page::json_line(&std::mem::take(&mut partial_line), each)?;
        }
        Ok(ReadSoFar { offset, is_last: is_enough && partial_line.is_empty(), partial_line })
    }

    /// Passes on the content of a page. Returns how far it moves an offset that counts bytes.
    fn split_page(
        &self,
        response: Response,
        partial_line: &mut Vec<u8>,
        each: Each<'_>,
    ) -> Result<u64, Failure> {
        let mut len = 0;
        let mut count = |message: &[u8]| {
            len += self.stored_len(message);
            each(message)
        };
        match (self.is_headwater(), self.is_json()) {
            (true, _) => page::frames(response, Response::into_reader, &mut count)?,
            (false, true) if has_frames(&response) => {
                page::frames(response, Response::into_reader, &mut count)?;
            }
            (false, true) if page::has_lines(&response) || !partial_line.is_empty() => {
                return page::lines(response, partial_line, each);
            }
            (false, true) => page::array(response, &mut count)?,
            (false, false) => page::pieces(response, &mut count)?,
        }
        Ok(len)
    }

    /// Behind a proxy that passes on only its streams, Headwater counts as another server. Its
    /// `--state-offsets` would change the messages of a plain read.
    fn may_have_frames(&self) -> bool {
        !self.is_headwater() && !self.is_ursula() && self.is_json() && self.pin.identity().is_some()
    }

    /// Whether a plain read has all of the stream unless it asks for a page. That holds for Ursula,
    /// and for Headwater where it counts as another server.
    fn sends_whole_reads(&self) -> bool {
        self.is_ursula() || (!self.is_headwater() && self.pin.identity().is_some())
    }

    /// Whether `offset` is at or after the end that the stream had when it was opened.
    fn reaches_tail(&self, offset: &str) -> bool {
        reaches(offset, self.head.header("stream-next-offset").unwrap_or_default())
    }

    /// The offset of the first readable message.
    fn start_offset(&self) -> &str {
        self.start.as_ref().map_or(EARLIEST, |start| &start.offset)
    }

    fn call(&self, method: Method, resource: Option<&str>) -> Call<'_> {
        self.location.call(self.client, method, resource, &self.pin)
    }

    fn resource(&self, method: Method, name: &str) -> Result<Response, Failure> {
        self.call(method, Some(name)).send_with_retries()
    }

    /// A header whose meaning is known for Headwater only.
    fn extension(&self, name: &str) -> Option<&str> {
        self.head.header(name).filter(|_| self.is_headwater())
    }

    fn marker(&self, name: &str) -> Option<Marker> {
        let offset = self.extension(name)?;
        Some(Marker { offset: offset.to_owned(), position: offset.parse().ok()? })
    }
}

impl Location<'_> {
    fn call<'c>(
        self,
        client: &'c Client,
        method: Method,
        resource: Option<&str>,
        pin: &Pin,
    ) -> Call<'c> {
        match self {
            Self::Headwater(stream) => client
                .stream_call(method, stream, resource, format_args!("read {stream}"))
                .pinned(pin),
            Self::Other(path) => {
                let form = resource.map_or(ResponseForm::CONTENT, |_| ResponseForm::UNKNOWN);
                let resource = resource.map(|name| format!("/{name}")).unwrap_or_default();
                let call =
                    client.call(method, &format!("{path}{resource}"), format!("read {path}"));
                // Ursula 0.11 names its incarnation, but refuses the parameter that pins it.
                call.expecting(form).checked(pin)
            }
        }
    }
}
