//! The clients that read from a process, even after another node has taken over.

use std::rc::Rc;

use headwater_core::ids::{BlobId, Offset, StreamName};
use headwater_core::refusal::Refusal;
use headwater_core::stream::read::StreamMetadata;
use headwater_engine::StreamNow;
use headwater_storage::Error;

use super::Shortcut;
use super::process::Process;
use super::task::{self, MS, Micros, SECOND};
use crate::model::Stream;
use crate::oracle::{self, Check, Expected, violation};

/// How often a waiting reader checks for its response.
const POLL_INTERVAL: Micros = 25 * MS;

impl Process {
    pub(super) fn start_readers(self: &Rc<Self>) {
        let mut readers = vec![Self::read_tail, Self::read_snapshot];
        readers.resize(2 + self.env().setup.range_readers, Self::read_range);
        for read in readers {
            self.spawn(move |process| {
                loop {
                    if !process.shared.has_clients.get() || read(process).is_none() {
                        process.env().sleep_up_to(500 * MS);
                    }
                }
            });
        }
    }

    /// Looks up a stream, and checks the response. `None` if there is none within `timeout`.
    pub(super) fn lookup(
        &self,
        name: &StreamName,
        timeout: Micros,
    ) -> Option<Result<StreamMetadata, Refusal>> {
        let (term, ledger) = (self.term(), &self.shared.ledger);
        let sent_at = ledger.borrow_mut().record.moment();
        let (freshness, shows) = (ledger.borrow().check_fresh(term, name), term.last_change(name));
        let expected = self.env().report(self.checked_metadata(name))?;
        let history_id = expected.as_ref().map(|_| term.history_id(name));

        let response = self.wait_for_lookup(name, timeout, expected.as_ref())?;
        if response.as_ref().ok() != expected.as_ref() {
            self.env().fail(format!("{response:?} instead of {expected:?}"));
        }
        self.env().report(freshness)?;
        if let (Ok(metadata), Some(id), Some(shown)) = (&response, history_id, shows) {
            let mut ledger = ledger.borrow_mut();
            ledger.record.tail(id, sent_at, metadata.tail.0, metadata.closed);
            self.env().report(ledger.show(term, &shown, self.env().now()))?;
        }
        Some(response)
    }

    /// The body of the current snapshot of a stream.
    pub(super) fn blob_of(&self, name: &StreamName) -> Option<BlobId> {
        Some(self.engine().stream_now(name)?.metadata.snapshot?.blob)
    }

    /// Runs a call that reads files. `None` if it has failed.
    pub(super) fn read<T>(&self, read: impl FnOnce() -> Result<T, Error>) -> Option<T> {
        self.reading(read).inspect_err(|error| self.check_read_error(error)).ok()
    }

    fn wait_for_lookup(
        &self,
        name: &StreamName,
        timeout: Micros,
        unleased: Option<&StreamMetadata>,
    ) -> Option<Result<StreamMetadata, Refusal>> {
        let (mut lookup, lsn) = (self.engine().lookup(name), self.engine().stream_touched(name));
        for _ in 0..timeout / POLL_INTERVAL {
            if self.store.bypasses(self.owner().lease()) && self.engine().durable_lsn() >= lsn {
                return Some(unleased.cloned().ok_or(Refusal::StreamNotFound));
            }
            if let Some(response) = lookup.poll().ok()? {
                return Some(response.clone());
            }
            task::sleep(POLL_INTERVAL);
        }
        None
    }

    /// The metadata that the engine has for a visible stream, compared with the model.
    fn checked_metadata(&self, name: &StreamName) -> Check<Option<StreamMetadata>> {
        let model = self.term().model.borrow();
        let Some(stream) = model.streams.get(name).filter(|it| !it.hidden) else { return Ok(None) };
        let Some(StreamNow { metadata, is_deleted: hidden }) = self.engine().stream_now(name)
        else {
            return violation!("lost: {} has vanished", name.key());
        };
        match oracle::difference(&metadata, hidden, stream) {
            Some(why) => violation!("{}: {why}", name.key()),
            None => Ok(Some(metadata)),
        }
    }

    /// Asks for the stream that has changed last, on any node. A former owner is asked more often.
    fn read_tail(&self) -> Option<()> {
        let is_owner = self.host.is_owner();
        self.store.before_request(self.owner().lease());
        self.env().sleep_up_to(if is_owner { 400 * MS } else { 50 * MS });
        let name = self.shared.ledger.borrow().newest_stream()?;
        if self.lookup(&name, 2 * POLL_INTERVAL).is_some() {
            self.host.event(if is_owner {
                "client: tail read"
            } else {
                "client: tail read from a former owner"
            });
        }
        Some(())
    }

    /// Reads up to the tail of a stream, with one long pause.
    fn read_range(&self) -> Option<()> {
        let (metadata, stream) = self.choose(|stream| stream.first < stream.next())?;
        let skipped = self.env().rng.lock().index(stream.next() - stream.first);
        let from = stream.first + self.env().pick(&[0, skipped]);
        let mut expected = Expected::new(&stream, from, stream.next());
        let mut reader =
            self.engine().log.range(&metadata, Offset(stream.start_of(from)), metadata.tail);
        let slow_piece = self.env().pick(&[0, 0, 1, 2]);
        let earlier_redactions = self.shared.redacted.borrow().len();
        for piece in 0.. {
            self.env().sleep_up_to(if piece == slow_piece { 5 * SECOND } else { 20 * MS });
            let chunk = self.read(|| reader.next())?;
            expected.allow_redaction(&self.shared.redacted.borrow()[earlier_redactions..]);
            let taken = expected.take(chunk, metadata.name.key());
            if !self.env().report(taken.map_err(|why| why.prefixed("missing")))? {
                break;
            }
        }
        self.host.event("client: range read");
        Some(())
    }

    /// Opens a snapshot, and reads it after a long pause.
    fn read_snapshot(&self) -> Option<()> {
        let (metadata, stream) = self.choose(|stream| stream.snapshot.is_some())?;
        let snapshot = stream.snapshot?;
        let is_current = || self.blob_of(&metadata.name) == Some(snapshot.blob);
        let open = || self.engine().blobs().open(snapshot.blob);
        let blob = self.read(|| is_current().then(open).transpose())??;
        let held = Some(blob).filter(|_| !self.env().takes(Shortcut::BlobDeletedUnderReader));
        self.env().sleep_up_to(3 * SECOND);
        let body = self.read(|| held.map_or_else(open, Ok)?.read(0, snapshot.body.len()))?;
        if body != snapshot.body {
            self.env()
                .fail(format!("missing: the snapshot of {} has other bytes", metadata.name.key()));
        }
        self.host.event(if is_current() {
            "client: snapshot read"
        } else {
            "client: snapshot read after it was replaced"
        });
        Some(())
    }

    /// Looks up a random stream. `None` if it has changed before the response.
    fn choose(&self, is_wanted: fn(&Stream) -> bool) -> Option<(StreamMetadata, Stream)> {
        let model = self.term().model.borrow();
        let wanted: Vec<_> =
            model.streams.iter().filter(|(_, it)| !it.hidden && is_wanted(it)).collect();
        let name = (!wanted.is_empty()).then(|| self.env().pick(&wanted).0.clone())?;
        drop(model);
        let metadata = self.lookup(&name, 200 * MS)?.ok()?;
        let stream = self.term().model.borrow().streams.get(&name)?.clone();
        oracle::difference(&metadata, false, &stream).is_none().then_some((metadata, stream))
    }
}
