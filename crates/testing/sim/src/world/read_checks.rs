//! Reads: results must only contain durable data, which never change.

use std::task::{Context, Waker};

use headwater_core::ids::{Masks, Offset, StreamName};
use headwater_core::stream::read::StreamMetadata;
use headwater_storage::Kind;

use super::act::code;
use super::{SlowRead, Watched, World};
use crate::bug::Bug;
use crate::model::{Age, Life};
use crate::oracle::{self, Check, Expected, violation};

/// Maximum number of slow readers.
const SLOW_MAX: usize = 3;

impl Watched {
    fn is_woken(&mut self) -> bool {
        let mut context = Context::from_waker(Waker::noop());
        self.changed.as_mut().poll(&mut context).is_ready()
    }
}

impl World {
    /// Gets the metadata of a stream like a request, and waits until they are durable. Returns
    /// `None` if the stream does not exist, as expected, or if the disk failed.
    pub(super) fn checked_metadata(&mut self, name: &StreamName) -> Check<Option<StreamMetadata>> {
        let engine = self.engine();
        let now = engine.now();
        let invoked = self.record.moment();
        let mut pending = engine.lookup(name);
        self.trace.line(format_args!("look at {}", name.key()));
        self.absorb()?;
        let live = self.history.live.streams.get(name).cloned();
        let needs = self.history.touched(&[crate::history::Key::Stream(name.clone())]);
        let metadata = loop {
            match pending.poll() {
                Ok(Some(metadata)) => break metadata.clone(),
                Ok(None) => self.commit()?,
                Err(_) if self.down => return Ok(None),
                Err(fault) => return violation!("looking at {}: {fault}", name.key()),
            }
            if self.down {
                return Ok(None);
            }
        };
        if let Ok(metadata) = &metadata {
            self.record.tail(metadata.id, invoked, metadata.tail.0, metadata.closed);
        }
        if engine.durable_lsn() < needs {
            return violation!("{} was shown before it was durable", name.key());
        }
        let age = live.as_ref().map(|stream| self.history.age(stream, now));
        let expected = match &live {
            Some(stream) if stream.hidden && !stream.expired => Err("STREAM_DELETED"),
            Some(stream) if !stream.hidden && age != Some(Age::Over) => Ok(stream),
            _ if !self.history.live.has_bucket(&name.bucket()) => Err("BUCKET_NOT_FOUND"),
            _ => Err("STREAM_NOT_FOUND"),
        };
        match (metadata, expected) {
            (Ok(metadata), Ok(stream)) => match oracle::difference(&metadata, false, stream) {
                None => Ok(Some(metadata)),
                Some(why) => violation!("{}: {why}", name.key()),
            },
            (Err(refusal), Err(expected)) if code(&refusal) == expected => Ok(None),
            (Err(_), Ok(_)) if age == Some(Age::Either) => Ok(None),
            (got, expected) => {
                let expected = expected.map(|stream| stream.id);
                violation!("looking at {}: {got:?} instead of {expected:?}", name.key())
            }
        }
    }

    pub(super) fn read_something(&mut self) -> Check {
        let name = self.rng.pick(&self.workload.names).clone();
        if self.rng.one_in(3) {
            let metadata = self.read_durable(&name)?;
            if let Some(metadata) = metadata.filter(|it| it.life.window().is_some()) {
                self.renew(&metadata);
            }
            return Ok(());
        }
        let Some(mut metadata) = self.checked_metadata(&name)? else { return Ok(()) };
        if self.bug == Some(Bug::ReadIgnoresRedaction) {
            metadata.masks = Masks::default();
        }
        let Some(stream) = self.history.live.streams.get(&name).cloned() else { return Ok(()) };
        let span = stream.next() - stream.first;
        let from = stream.first + if self.rng.one_in(2) { 0 } else { self.rng.index(span + 1) };
        let to = if self.rng.one_in(2) {
            stream.next()
        } else {
            from + self.rng.index(stream.next() - from + 1)
        };
        self.trace.line(format_args!("read {} {from}..{to}", name.key()));
        let engine = self.engine();
        let [start, end] = [from, to].map(|record| Offset(stream.start_of(record)));
        if !engine.log.range(&metadata, start, end).is_hot() {
            self.sometimes("cold read");
        }
        let read = oracle::check_range(&engine, &metadata, &stream, from, to);
        if self.has_died() {
            return Ok(());
        }
        read?;
        for record in [from, to] {
            let start = Offset(stream.start_of(record));
            let got = engine.log.record_at(&metadata, start).map(|found| found.map(|it| it.0));
            if !matches!(got, Ok(Some(it)) if it == record as u64) {
                return violation!("{}: {got:?} starts at {}", name.key(), start.0);
            }
        }
        if matches!(stream.life, Life::Window(_)) {
            self.renew(&metadata);
        }
        Ok(())
    }

    /// Renews a stream's TTL after a read. The response is sent when the renewal is recorded.
    fn renew(&mut self, metadata: &StreamMetadata) {
        let engine = self.engine();
        let recorded = engine.renew(metadata).expect("the simulator has no allocation timeout");
        let at = engine.now().node.0;
        self.history.note_read(metadata.id, at);
        // On a full disk, reads get a response anyway.
        if !self.is_tight() {
            self.renewals.push((recorded, metadata.id, at));
        }
    }

    /// Records responses to reads whose renewals are recorded.
    pub(super) fn answer_reads(&mut self) {
        for (mut recorded, id, at) in std::mem::take(&mut self.renewals) {
            match recorded.poll() {
                Ok(true) => {
                    let newest = self.history.answered.entry(id).or_insert(0);
                    *newest = at.max(*newest);
                }
                Ok(false) => self.renewals.push((recorded, id, at)),
                // The log has failed, so there is no response.
                Err(_) => {}
            }
        }
    }

    /// Opens a slow reader, or advances one by a step.
    pub(super) fn read_slowly(&mut self) -> Check {
        if self.slow.len() < SLOW_MAX && self.rng.one_in(2) {
            let name = self.rng.pick(&self.workload.names).clone();
            let Some(metadata) = self.checked_metadata(&name)? else { return Ok(()) };
            let Some(stream) = self.history.live.streams.get(&name) else { return Ok(()) };
            let expected = Expected::new(stream, stream.first, stream.next());
            let reader = self.engine().log.range(&metadata, metadata.retained, metadata.tail);
            let (name, from) = (name.key().to_owned(), (stream.id, stream.first));
            self.slow.push(SlowRead { reader, expected, name, from, began_at: self.now() });
            return Ok(());
        }
        if self.slow.is_empty() {
            return Ok(());
        }
        let at = self.rng.index(self.slow.len());
        let slow = &mut self.slow[at];
        self.trace.line(format_args!("{} is read on", slow.name));
        let read = slow.reader.next();
        if read.as_ref().is_err_and(|error| error.kind == Kind::Corrupt) && self.is_overdue(at) {
            self.slow.remove(at);
            self.sometimes("purge ended a read of deleted data");
            return Ok(());
        }
        let slow = &mut self.slow[at];
        let stepped = match read {
            Ok(chunk) => slow.expected.take(chunk, &slow.name),
            Err(error) => violation!("{}: {error}", slow.name),
        };
        if !self.has_died() && !stepped? {
            self.slow.remove(at);
            self.sometimes("read across other work");
        }
        Ok(())
    }

    /// Whether the process was killed during a read.
    pub(super) fn has_died(&mut self) -> bool {
        self.down |= self.disk.with(|medium| medium.dead);
        self.down
    }

    /// Adds or removes a live reader.
    pub(super) fn watch(&mut self) -> Check {
        let engine = self.engine();
        if !self.watched.is_empty() && self.rng.one_in(2) {
            let at = self.rng.index(self.watched.len());
            self.unwatch(at);
            return Ok(());
        }
        let name = self.rng.pick(&self.workload.names).clone();
        // Entries that are queued already must wake the reader, too.
        let metadata = match self.read_durable(&name)? {
            None if !self.down => self.checked_metadata(&name)?,
            durable => durable,
        };
        let Some(metadata) = metadata else { return Ok(()) };
        self.renew(&metadata);
        let since = engine.now().node.0;
        self.history.watched.insert(metadata.id);
        let watch = engine.watch(metadata.id);
        let changed = Box::pin(watch.changed());
        let mut watched = Watched { watch, id: metadata.id, since, changed };
        if watched.is_woken() {
            return violation!("a live reader of {} is woken by nothing", name.key());
        }
        self.history.changed.remove(&metadata.id);
        self.watched.push(watched);
        Ok(())
    }

    pub(super) fn unwatch(&mut self, at: usize) {
        let Watched { watch, id, .. } = self.watched.remove(at);
        drop(watch);
        if !self.watched.iter().any(|other| other.id == id) {
            self.history.watched.remove(&id);
        }
        self.history.note_read(id, self.now());
        self.sometimes("live reader kept a stream");
    }

    /// Checks that live readers of changed streams were woken.
    pub(super) fn check_woken(&mut self) -> Check {
        let changed = std::mem::take(&mut self.history.changed);
        for at in 0..self.watched.len() {
            let watched = &mut self.watched[at];
            if !changed.contains(&watched.id) {
                continue;
            }
            if !watched.is_woken() {
                return violation!("stream {:?} changed and its live reader sleeps", watched.id);
            }
            watched.changed = Box::pin(watched.watch.changed());
            let _registered = watched.is_woken();
            self.sometimes("live reader woken");
        }
        Ok(())
    }
}
