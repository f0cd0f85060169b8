//! Reads the extensions of another server than Headwater: retention, snapshot and attributes.
//!
//! The offsets of such a server can have any form. A *position* is the offset that Headwater gives
//! to the same place: it counts bytes.

use std::cmp::Ordering;
use std::io;

use headwater_core::wire::headers::NUMBER_MAX;
use http::{Method, StatusCode};
use serde_json::{Map, Value};

use super::{ATTRIBUTES_BYTES_MAX, Marker, Snapshot, StreamReader, head};
use crate::client::page::reaches;
use crate::client::snapshot_body::SnapshotBody;
use crate::client::{EARLIEST, Response, retry, snapshot};
use crate::failure::{Exit, Failure};

/// The most reads that try to make two measurements of a growing stream end at the same offset.
const CATCH_UPS_MAX: usize = 100;

/// Retries of a request for a resource that the source may lack: a few seconds.
const RESOURCE_RETRIES_MAX: u64 = 5;

/// The offset before which Ursula has moved the bytes to its store. No other server sends it.
pub(super) const HOT_START: &str = "stream-cold-hot-start-offset";

/// The result of a request for a resource that the source may lack.
pub(super) enum Resource {
    Found(Box<Response>),
    Missing,
    /// It is forbidden or keeps failing although its stream is served, as behind a gateway that
    /// answers with 502 or a web page for unknown paths.
    Failing,
}

/// The bytes of a stream from some offset up to the offset `end`.
struct Span {
    bytes: u64,
    end: String,
}

impl StreamReader<'_> {
    pub(super) fn is_ursula(&self) -> bool {
        !self.is_headwater() && self.head.header(HOT_START).is_some()
    }

    /// Whether the response to `HEAD` shows Ursula's retention, whose offsets count bytes.
    pub(super) fn is_like_ursula(head: &Response) -> bool {
        head.number("stream-retained-offset").is_u64()
    }

    /// Other servers refuse a discarded offset without naming the retained one.
    pub(super) fn stale_if_trimmed(&self, failure: Failure) -> Failure {
        let is_trimmed = !self.is_headwater() && failure.status() == Some(StatusCode::GONE);
        if is_trimmed { failure.stale() } else { failure }
    }

    /// Where the retained messages begin, if readers cannot start at `-1`. An offset that is a
    /// number becomes the position, so the offsets of a server that counts bytes stay valid.
    pub(super) fn find_start(&self) -> Result<Option<Marker>, Failure> {
        let is_after_zero = |offset: &&str| offset.contains(|digit| !"0_".contains(digit));
        let mut offset = self.offset_header("stream-retained-offset").filter(is_after_zero);
        // On `/ds`, a snapshot discards the messages before it, and no header has to say so.
        if let (None, Some(snapshot)) = (offset, self.offset_header("stream-snapshot-offset")) {
            match self.call(Method::GET, None).query("offset", EARLIEST).send_with_retries() {
                Err(failure) if failure.is_missing() => offset = Some(snapshot),
                readable => drop(readable?),
            }
        }
        Ok(offset.map(|offset| Marker {
            offset: offset.to_owned(),
            position: offset.parse().ok().filter(|number| *number <= NUMBER_MAX).unwrap_or(0),
        }))
    }

    /// Where the snapshot is, if there is one. This can take a read of the whole stream.
    pub(super) fn find_snapshot(&self) -> Result<Option<Marker>, Failure> {
        let Some(offset) = self.offset_header("stream-snapshot-offset") else { return Ok(None) };
        let position = self.position_of(offset)?.ok_or_else(|| {
            Failure::new(Exit::Conflict, "cannot find the messages that the snapshot covers")
                .causes(["the source grows faster than it is read"])
                .hint("stop its writers, and run the command again")
        })?;
        Ok(Some(Marker { offset: offset.to_owned(), position }))
    }

    /// Subtracts the bytes after `offset` from all bytes, since no read can stop at an offset.
    /// Returns `None` if the stream grows between all reads.
    pub(super) fn position_of(&self, offset: &str) -> Result<Option<u64>, Failure> {
        if offset == self.start_offset() {
            return Ok(Some(self.retained()));
        }
        if self.is_ursula() {
            return Ok(offset.parse().ok());
        }
        let mut all = self.measure(self.start_offset(), self.retained())?;
        let counts_bytes = all.end.parse() == Ok(all.bytes);
        if let (true, Ok(position)) = (counts_bytes, offset.parse()) {
            return Ok(Some(position));
        }
        let mut after = self.measure(offset, 0)?;
        for _ in 0..CATCH_UPS_MAX {
            match (all.end.len(), &all.end).cmp(&(after.end.len(), &after.end)) {
                Ordering::Less => all = self.measure(&all.end, all.bytes)?,
                Ordering::Greater => after = self.measure(&after.end, after.bytes)?,
                Ordering::Equal => return Ok(Some(all.bytes.saturating_sub(after.bytes))),
            }
        }
        Ok(None)
    }

    /// Whether at least `bytes` were appended since the stream was opened. A read has ended at the
    /// offset `read_to`.
    ///
    /// While the official Node server syncs an append, only reads that begin before the previous
    /// end show it. So a smaller growth counts only if it was measured up to `read_to`.
    pub(crate) fn has_grown_by(&self, bytes: u64, read_to: &str) -> Result<bool, Failure> {
        let opened_at = self.head.promised("stream-next-offset")?;
        retry::while_lagging(|| {
            let now = head::send(self.call(Method::HEAD, None))?;
            let tail = now.promised("stream-next-offset")?;
            if tail == opened_at && read_to == opened_at {
                return Ok(Some(false));
            }
            let growth = self.measure_to(opened_at, tail, 0)?;
            let is_behind = growth.end == opened_at || reaches(read_to, &growth.end);
            let lags = is_behind && growth.end != read_to;
            Ok(Some(growth.bytes >= bytes).filter(|has_grown| *has_grown || !lags))
        })?
        .ok_or_else(|| {
            Failure::new(Exit::Unavailable, "cannot check the length of the copy")
                .causes([format!("the source has sent offset {read_to}, but now ends before it")])
                .hint("run the command again")
        })
    }

    /// Adds the bytes from `offset` on to `bytes`.
    fn measure(&self, offset: &str, bytes: u64) -> Result<Span, Failure> {
        self.measure_to(offset, self.head.promised("stream-next-offset")?, bytes)
    }

    /// Adds the bytes from `offset` to at least `tail` to `bytes`.
    fn measure_to(&self, offset: &str, tail: &str, mut bytes: u64) -> Result<Span, Failure> {
        let end = self.read_pages(offset, tail, &mut |message| {
            bytes += self.stored_len(message);
            Ok(())
        })?;
        Ok(Span { bytes, end })
    }

    /// Downloads the snapshot to compute the digest that Headwater gives to it.
    pub(super) fn digest_snapshot(&self, marker: &Marker) -> Result<Snapshot, Failure> {
        let response = self.snapshot_at(Method::GET, marker)?;
        let content_type = response.header("content-type").unwrap_or("application/octet-stream");
        let content_type = content_type.to_owned();
        let lost = response.on_lost();
        let mut hasher = snapshot::hasher(&content_type);
        let mut body = SnapshotBody::new(response, None, Response::into_reader);
        io::copy(&mut body, &mut hasher).map_err(|error| lost(&error))?;
        let digest = hasher.finalize().to_hex().to_string();
        Ok(Snapshot { offset: marker.position, digest, content_type })
    }

    /// The attributes, if the server has shown extensions. On a server of the base protocol,
    /// `{stream}/attrs` is the name of another stream.
    pub(super) fn optional_attributes(&self) -> Result<Option<Vec<u8>>, Failure> {
        let signs = ["stream-extensions", "stream-retained-offset", "stream-snapshot-offset"];
        if !signs.iter().any(|name| self.head.header(name).is_some()) {
            return Ok(None);
        }
        let response = match self.optional_resource("attrs")? {
            Resource::Found(response) => Some(response),
            Resource::Missing => None,
            Resource::Failing => {
                self.withholds_attributes.set(true);
                None
            }
        };
        let response = response.filter(|response| response.header("stream-up-to-date").is_none());
        let text =
            response.map(|mut response| response.json_text(ATTRIBUTES_BYTES_MAX)).transpose()?;
        Ok(text.filter(|text| {
            serde_json::from_slice::<Map<String, Value>>(text).is_ok_and(|all| !all.is_empty())
        }))
    }

    /// Servers refuse a resource that they do not have with various statuses.
    pub(super) fn optional_resource(&self, name: &str) -> Result<Resource, Failure> {
        let request = || self.resource(Method::GET, name);
        match retry::while_unavailable(Some(RESOURCE_RETRIES_MAX), request) {
            Ok(response) => Ok(Resource::Found(Box::new(response))),
            Err(failure) if failure.is_transient() => {
                self.call(Method::HEAD, None).send_with_retries()?;
                Ok(request()
                    .map_or(Resource::Failing, |response| Resource::Found(Box::new(response))))
            }
            Err(failure) => match failure.status() {
                None if failure.is_conflict() || failure.is_interrupted() => Err(failure),
                None
                | Some(
                    StatusCode::UNAUTHORIZED
                    | StatusCode::FORBIDDEN
                    | StatusCode::INTERNAL_SERVER_ERROR,
                ) => Ok(Resource::Failing),
                _ => Ok(Resource::Missing),
            },
        }
    }

    fn offset_header(&self, name: &str) -> Option<&str> {
        self.head.header(name).filter(|offset| *offset != EARLIEST)
    }
}
