//! The requests of a process to the store, with every fault that [`ObjectStore`] allows.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use headwater_replication::layout::{self, FileName, LogName, Part};
use headwater_store_client::{
    Created, Error, ErrorKind, Hedged, Listed, ObjectStore, PAGE_OBJECTS_MAX, Result,
};
use headwater_testkit::hash_of;

use super::Focus;
use super::bucket::Write;
use super::host::{Host, micros};
use super::task::{self, MS, Micros, SECOND};

/// The longest time after which a write is still applied.
pub(super) const LATE_MAX: Micros = 10 * SECOND;

impl ObjectStore for Host {
    fn create(&self, key: &str, body: Bytes, timeout: Duration) -> Result<Created> {
        if key.starts_with(LogName::PREFIX) && self.state.lock().hedges.begin_request() {
            task::sleep(micros(timeout));
            return Err(transient());
        }
        if self.env.bucket.lock().get(key).is_none()
            && self.has_fault("fault: 409 without an object")
        {
            return self.request(key, None, timeout, || Created::Exists);
        }
        self.write(key, &Write::Create(body), timeout)
    }

    fn create_hedged(&self, key: &str, body: Bytes, timeout: Duration, delay: Duration) -> Hedged {
        self.hedge(key, body, timeout, micros(delay))
    }

    fn put(&self, key: &str, body: Bytes, timeout: Duration) -> Result<()> {
        self.write(key, &Write::Put(body), timeout).map(drop)
    }

    fn get(
        &self,
        key: &str,
        range: Option<Range<u64>>,
        timeout: Duration,
    ) -> Result<Option<Bytes>> {
        let read = || self.env.bucket.lock().get_range(key, range.clone());
        // Recovery reads log files in a real thread, which cannot be suspended.
        if !task::can_sleep() {
            return Ok(read());
        }
        if let Some(page) = self.gateway_page() {
            self.env.sleep_up_to(self.env.setup.latency);
            return Ok(Some(page));
        }
        let object = self.request(key, None, timeout, || {
            let object = read();
            self.log(format_args!("get {key}: {:?}", object.as_ref().map(Bytes::len)));
            object.inspect(|_| self.count_download(key))
        })?;
        let object = object.inspect(|bytes| self.count_compressed(key, bytes));
        Ok(object.and_then(|bytes| self.falsify(key, range.is_some(), bytes)))
    }

    fn delete(&self, key: &str, timeout: Duration) -> Result<()> {
        self.write(key, &Write::Delete, timeout).map(drop)
    }

    fn list(&self, prefix: &str, after: &str, timeout: Duration) -> Result<Vec<Listed>> {
        if !task::can_sleep() {
            return Ok(self.env.bucket.lock().list(prefix, after, Micros::MAX));
        }
        let delay = self.env.bucket.lock().begin_listing(prefix, self.env.now());
        if delay > 0 {
            task::sleep(delay.min(micros(timeout)));
            if delay >= micros(timeout) {
                self.env.bucket.lock().abandoned_listings += 1;
                return Err(transient());
            }
        }
        self.request(prefix, None, timeout, || {
            let is_late = self.happens(5, "fault: late listing");
            let lag = if is_late { self.env.below(LATE_MAX) } else { 0 };
            let mut page =
                self.env.bucket.lock().list(prefix, after, self.env.now().saturating_sub(lag));
            page.truncate(self.env.bucket.lock().page_objects_max.unwrap_or(PAGE_OBJECTS_MAX));
            if page.len() > 1 && self.happens(4, "fault: short listing") {
                page.truncate(1 + self.env.rng.lock().index(page.len() - 1));
            }
            self.log(format_args!("list {prefix} after {after:?}: {}", page.len()));
            page
        })
    }
}

impl Host {
    /// Applies a write at once.
    pub(super) fn apply(&self, key: &str, write: &Write) -> Created {
        let written = self.env.bucket.lock().write(key, write, self.env.now());
        self.env.trace.numbers(&[hash_of(key.as_bytes())]);
        self.log(format_args!("{write} {key}: {written:?}"));
        self.count_write(key, write);
        self.env.report(written).unwrap_or(Created::Now)
    }

    pub(super) fn write(&self, key: &str, write: &Write, timeout: Duration) -> Result<Created> {
        if self.state.lock().refused_prefix.is_some_and(|prefix| key.starts_with(prefix)) {
            return self.refuse();
        }
        let is_late = self.has_fault("fault: write applied late");
        if is_late || self.has_fault("fault: write applied twice") {
            let delay = self.env.below(self.env.pick(&[100 * MS, LATE_MAX]));
            self.env.bucket.lock().write_late(key, write, self.env.now() + delay);
        }
        if is_late {
            return self.fail(timeout);
        }

        self.request(key, Some(write), timeout, || self.apply(key, write))
    }

    /// Sends a request, which the store handles with `handle`, and waits for the response.
    fn request<T>(
        &self,
        key: &str,
        write: Option<&Write>,
        timeout: Duration,
        handle: impl FnOnce() -> T,
    ) -> Result<T> {
        if !self.transmit(key, write) || self.has_fault("fault: error") || self.has_gateway() {
            return self.fail(timeout);
        }
        if self.is_refused() {
            return self.refuse();
        }
        let delay = self.env.bucket.lock().delay.min(micros(timeout));
        sleep_if_any(delay / 2);
        let response = handle();
        self.die_if_planned();
        sleep_if_any(delay / 2);
        if delay > 0 && delay == micros(timeout) {
            return Err(transient());
        }
        let delay_odds = self.env.setup.focus.delay_odds(self.epoch().is_some());
        if self.happens(delay_odds, "fault: slow response") {
            self.env.sleep_up_to(if self.env.one_in(5) { micros(timeout) } else { SECOND });
        }
        if !self.transmit(key, write) || self.has_fault("fault: response lost") {
            return self.fail(timeout);
        }
        Ok(response)
    }

    /// Waits for one way of a request. Returns false if the connection is lost.
    fn transmit(&self, key: &str, write: Option<&Write>) -> bool {
        let is_delete = matches!(write, Some(Write::Delete));
        let odds = self.env.setup.focus.outage_odds(key, self.epoch().is_some(), is_delete);
        let has_outage = self.env.has_faults() && self.env.one_in(2 * odds);
        let is_paused = has_outage && self.begin_outage(write.is_some());
        self.env.sleep_up_to(self.env.setup.latency);
        // After a pause, the risks are a write that is sent again and a read with an old response.
        if is_paused && write.is_some() && self.env.one_in(2) {
            return false;
        }
        let state = self.state.lock();
        state.cut_until <= self.env.now() || !key.starts_with(state.cut_prefix)
    }

    /// Pauses the process, cuts it off, or both. Returns whether it is paused. With a focus, there
    /// is one outage at a time, so that a successor gets far.
    pub(super) fn begin_outage(&self, is_write: bool) -> bool {
        let mut until = self.env.outage_until.lock();
        if self.env.setup.focus != Focus::Everything && self.env.now() < *until {
            return false;
        }
        let is_paused = !self.env.one_in(3);
        if is_paused {
            self.event("node: pause in a request");
            self.pause();
        }
        if !is_paused || (is_write && self.env.one_in(2)) {
            self.cut_off();
        }
        let state = self.state.lock();
        *until = if is_paused { state.paused_until } else { state.cut_until };
        is_paused
    }

    /// Fails a request: mostly soon, sometimes by its timeout.
    fn fail<T>(&self, timeout: Duration) -> Result<T> {
        task::sleep(if self.env.one_in(20) { micros(timeout) } else { self.env.below(50 * MS) });
        Err(transient())
    }

    fn refuse<T>(&self) -> Result<T> {
        self.env.sleep_up_to(self.env.setup.latency);
        Err(Error { kind: ErrorKind::Refused, message: "simulated refusal".to_owned() })
    }

    fn die_if_planned(&self) {
        let mut state = self.state.lock();
        state.dies_after = state.dies_after.map(|left| left - 1);
        if state.dies_after == Some(0) {
            state.has_ended = true;
            self.event("node: crash");
        }
    }

    /// Decides about one of the about four faults that a request can have.
    fn has_fault(&self, event: &'static str) -> bool {
        self.happens(4 * self.env.setup.fault_odds, event)
    }

    pub(super) fn happens(&self, odds: u64, event: &'static str) -> bool {
        let happens = self.env.has_faults() && self.env.one_in(odds);
        if happens {
            self.event(event);
        }
        happens
    }

    /// An upload has put the files of the own epoch into the cache.
    fn count_download(&self, key: &str) {
        let is_own = || self.epoch().is_some_and(|epoch| layout::epoch_of(key) == Some(epoch));
        if self.env.setup.settings.cache_bytes > 0 && is_own() && FileName::of_key(key).is_some() {
            self.env.count("node: evicted block downloaded");
        }
    }

    /// Counts the download of a part that is shorter than its content.
    fn count_compressed(&self, key: &str, bytes: &[u8]) {
        let store_id = self.env.bucket.lock().newest.as_ref().map(|newest| newest.store_id);
        let Some((store_id, (name, part))) = store_id.zip(FileName::of_key(key)) else { return };
        let layout = Part::new(store_id, name, part).layout_or_plain(bytes);
        if layout.file_len().is_some_and(|len| layout.object_len(len) < len) {
            self.env.count("node: compressed part downloaded");
        }
    }

    fn count_write(&self, key: &str, write: &Write) {
        let is_list = layout::ListName::of_key(key).is_some();
        self.env.count(match (write, key.split('/').next().unwrap_or_default()) {
            (Write::Put(_), _) if is_list => "uploaded: segment list",
            (Write::Delete, _) if is_list => "deleted: segment list",
            (Write::Put(_), "blob") => "uploaded: blob",
            (Write::Put(_), "body") => "uploaded: manifest body",
            (Write::Put(_), "checkpoint") => "uploaded: checkpoint",
            (Write::Put(_), "file") => "uploaded: log file",
            (Write::Put(_), "segment") => "uploaded: segment",
            (Write::Put(_), "unused") => "uploaded: list of unused blobs",
            (Write::Delete, "blob") => "deleted: blob",
            (Write::Delete, "checkpoint") => "deleted: checkpoint",
            (Write::Delete, "file") => "deleted: log file",
            (Write::Delete, "segment") => "deleted: segment",
            (Write::Delete, "log") if layout::epoch_of(key) == self.epoch() => "deleted: slot",
            (Write::Delete, "log" | "node") => "deleted: leftover, by a sweep",
            _ => return,
        });
    }
}

fn transient() -> Error {
    Error { kind: ErrorKind::Transient, message: "simulated failure".to_owned() }
}

/// Even a sleep without a duration would let other tasks run.
fn sleep_if_any(duration: Micros) {
    if duration > 0 {
        task::sleep(duration);
    }
}
