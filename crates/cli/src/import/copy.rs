//! Copies one stream, or the part that its copy lacks, and verifies the result.
//!
//! No state is saved between runs. An existing copy is continued if it has the same hash as the
//! beginning of the source. So the source can have any form of offsets and any size of pages.

use blake3::Hasher;
use serde_json::{Value, json};

use crate::address::StreamAddress;
use crate::client::{Client, Payload};
use crate::failure::{Exit, Failure, Outcome, unless_missing};
use crate::json::media_type;
use crate::stream_reader::{Location, StreamReader};
use crate::stream_writer::{Settings, StreamWriter};
use crate::table::{Column, Kind};
use crate::transfer::progress;

pub(super) const COLUMNS: &[Column] = &[
    Column::new("stream", Kind::Text),
    Column::new("bytes", Kind::Number),
    Column::new("appended_bytes", Kind::Number),
    Column::new("offsets_less", Kind::Number),
    Column::new("closed", Kind::Text),
];

/// Returns a row with [`COLUMNS`].
pub(super) fn run(
    source: &StreamReader<'_>,
    client: &Client,
    target: &StreamAddress,
) -> Result<Value, Failure> {
    let copy = Copy { source, client, target };
    let mut stored = copy.open_or_create()?;
    let before = stored.count();
    let mut writer = StreamWriter::new(client, target, &source.content_type, before);
    let original = copy.append_rest(&stored, &mut writer)?;
    copy.read_back(&copy.open()?, &mut stored)?;
    if stored.finalize() != original.finalize() {
        return Err(copy.failure(Exit::Corrupt, "the copy differs from what was written"));
    }
    copy.snapshot(&writer)?;
    if let Some(attributes) = source.attributes()? {
        writer.set_attributes(&attributes)?;
    }
    let is_closed = source.head.flag("stream-closed");
    writer.finish(source.retention_rule(), is_closed)?;
    Ok(json!({
        "stream": target.to_string(),
        "bytes": stored.count(),
        "appended_bytes": stored.count() - before,
        "offsets_less": source.retained(),
        "closed": is_closed,
    }))
}

struct Copy<'a> {
    source: &'a StreamReader<'a>,
    client: &'a Client,
    target: &'a StreamAddress,
}

impl Copy<'_> {
    fn open(&self) -> Result<StreamReader<'_>, Failure> {
        StreamReader::open(self.client, Location::Headwater(self.target))
    }

    /// Returns the hash of the content that the copy already has.
    fn open_or_create(&self) -> Result<Hasher, Failure> {
        let StreamReader { head, content_type, .. } = self.source;
        let mut stored = Hasher::new();
        let Some(existing) = unless_missing(self.open())? else {
            let ttl = head.header("stream-ttl");
            StreamWriter::new(self.client, self.target, content_type, 0).create(&Settings {
                // Only one is allowed. A TTL never ends the copy before its source.
                ttl,
                expires_at: head.header("stream-expires-at").filter(|_| ttl.is_none()),
                attributes: None,
            })?;
            return Ok(stored);
        };
        if !media_type(&existing.content_type).eq_ignore_ascii_case(media_type(content_type)) {
            return Err(self.failure(Exit::Conflict, "it exists with another content type"));
        }
        if existing.retained() > 0 {
            let why = "it exists and has discarded messages, so it cannot be compared";
            return Err(self.failure(Exit::Conflict, why));
        }
        self.read_back(&existing, &mut stored)?;
        Ok(stored)
    }

    /// Adds the content of `copy` to `stored` that it has not hashed yet.
    fn read_back(&self, copy: &StreamReader<'_>, stored: &mut Hasher) -> Outcome {
        let bar = progress("verifying", self.target, copy.len());
        copy.each_message(Some(stored.count()), |message| {
            bar.set_position(self.hash(stored, message));
            Ok(())
        })
    }

    /// Checks that the source begins with the content of `stored`, and appends what follows.
    /// Returns the hash of the whole source.
    fn append_rest(
        &self,
        stored: &Hasher,
        writer: &mut StreamWriter<'_>,
    ) -> Result<Hasher, Failure> {
        let bar = progress("copying", self.target, self.source.len());
        let differs = || self.failure(Exit::Conflict, "it exists with other content");
        let mut original = Hasher::new();
        self.source.each_message(None, |message| {
            // Bytes without boundaries can have been cut elsewhere in the run before.
            let known = usize::try_from(stored.count().saturating_sub(original.count()));
            let (old, new) = message.split_at(known.unwrap_or(usize::MAX).min(message.len()));
            let is_at_end = !old.is_empty() && self.hash(&mut original, old) >= stored.count();
            if is_at_end && original.finalize() != stored.finalize() {
                return Err(differs());
            }
            if !new.is_empty() {
                self.hash(&mut original, new);
                writer.push(new)?;
            }
            bar.set_position(original.count());
            Ok(())
        })?;
        if original.count() < stored.count() {
            return Err(differs());
        }
        writer.flush()?;
        Ok(original)
    }

    /// Adds a message to `content`, and returns its end. Like an offset, that counts a separator
    /// behind each JSON message.
    fn hash(&self, content: &mut Hasher, message: &[u8]) -> u64 {
        content.update(message).update(if self.source.is_json() { b"\0" } else { b"" }).count()
    }

    fn snapshot(&self, writer: &StreamWriter<'_>) -> Outcome {
        let Some(snapshot) = self.source.snapshot()? else { return Ok(()) };
        let offset = snapshot.offset.saturating_sub(self.source.retained());
        let body = || self.source.snapshot_body(&snapshot).map(Payload::Reader);
        let answer = writer.publish(offset, &snapshot.content_type, body)?;
        if answer.promised("stream-snapshot-digest")? != snapshot.digest {
            return Err(self.failure(Exit::Corrupt, "the copy of the snapshot has another digest"));
        }
        Ok(())
    }

    fn failure(&self, exit: Exit, why: &str) -> Failure {
        Failure::new(exit, format!("cannot import {}", self.target.printable()))
            .causes([why])
            .hint("delete that stream, or import under another name with --as".to_owned())
    }
}
