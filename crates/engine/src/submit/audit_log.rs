//! Writes the records of the audit log. The record of a change is in the group of that change, so a
//! crash keeps both or neither, and they share a commit.

use std::sync::OnceLock;

use headwater_core::audit_log::{self, AuditRecord, AuditStream, Stamp};
use headwater_core::command::{Command, Logged};
use headwater_core::ids::{Lsn, StreamId};
use headwater_core::retention_rule::RetentionRule;
use headwater_core::state::Now;
use headwater_storage::{Entry, Use, group_bytes};

use super::{Writer, stored};
use crate::shards::{Locked, Needed, add};
use crate::{Durable, EngineError};

/// With fewer free bytes on the disk, records do not use the last allocated space of the log. That
/// is kept for the deletions that free the disk.
const FREE_BYTES_MIN: u64 = 1 << 20;

/// The record that is written if a command changes something.
#[derive(Debug)]
pub struct Recording {
    record: AuditRecord,
    applied: OnceLock<(AuditRecord, Stamp)>,
}

impl Recording {
    /// The engine adds the details of the command to `record`.
    pub fn new(record: AuditRecord) -> Self {
        Self { record, applied: OnceLock::new() }
    }

    /// The complete record, once the change is applied. It may not be durable yet. Its number is 0
    /// if the disk had space only for the change.
    pub fn applied(&self) -> Option<&(AuditRecord, Stamp)> {
        self.applied.get()
    }
}

/// A decided command that is written with its record.
pub(super) struct RecordedWrite<'a> {
    pub(super) recording: &'a Recording,
    pub(super) command: &'a Command,
    pub(super) group: &'a [Logged],
    pub(super) usage: Use,
}

/// Adds the shards of the audit log to `needed`. Returns false if it had them already.
pub(super) fn add_shards(needed: &mut Needed) -> bool {
    let before = needed.len();
    for stream in AuditStream::ALL {
        add(needed, stream.name().shard());
    }
    needed.len() > before
}

impl Writer {
    /// Sets the retention rules of [`AuditStream::ALL`]. Must be called once, before the first
    /// request.
    pub fn set_audit_log_rules(&self, rules: [RetentionRule; 2]) {
        let _set_already = self.audit_log_rules.set(rules).is_err();
        for (stream, rule) in AuditStream::ALL.into_iter().zip(rules) {
            // If the stream is missing or the disk is full, the next record sets the rule.
            drop(self.submit(&Command::SetRule(stream.name(), rule)));
        }
    }

    /// Writes a record that belongs to no command.
    pub fn write_audit_record(
        &self,
        record: &AuditRecord,
    ) -> Result<(Stamp, Durable), EngineError> {
        let mut needed = Needed::new();
        add_shards(&mut needed);
        let mut locked = self.shards.lock(&needed);
        let now = self.clock.now();
        let (group, stamp) = self.record_entries(&locked, &[], record, now);
        let is_change = record.stored_in() == AuditStream::Changes;
        let usage = if is_change && self.has_free_space() { Use::Essential } else { Use::Normal };
        let lsn = self.write(&mut locked, &group, usage, now, &mut Vec::new())?;
        Ok((stamp, self.log.durable(lsn)))
    }

    /// Like [`Self::write`], with the record in the same group. On a full disk, an essential
    /// command is written without it.
    #[inline(never)]
    pub(super) fn write_recorded(
        &self,
        locked: &mut Locked<'_>,
        &RecordedWrite { recording, command, group: change, usage }: &RecordedWrite<'_>,
        now: Now,
        removable: &mut Vec<StreamId>,
    ) -> Result<Lsn, EngineError> {
        let mut record = recording.record.clone();
        locked.view(|view| record.add_command(command, view));
        let (entries, stamp) = self.record_entries(locked, change, &record, now);
        let group = [change, &entries].concat();
        let with_record = (usage == Use::Normal || self.has_space_for(&group))
            .then(|| self.write(locked, &group, usage, now, removable))
            .filter(|it| usage == Use::Normal || !it.as_ref().is_err_and(EngineError::is_full));
        let (lsn, seq) = match with_record {
            Some(written) => (written?, stamp.seq),
            None => (self.write(locked, change, usage, now, removable)?, 0),
        };
        recording.applied.get_or_init(|| (record, Stamp { seq, ..stamp }));
        Ok(lsn)
    }

    fn record_entries(
        &self,
        locked: &Locked<'_>,
        group: &[Logged],
        record: &AuditRecord,
        now: Now,
    ) -> (Vec<Logged>, Stamp) {
        let rule = self.audit_log_rules.get().map(|rules| rules[record.stored_in() as usize]);
        let entries = locked.view(|view| audit_log::append(view, group, record, rule, now));
        entries.expect("the shards of the audit log are locked")
    }

    /// Whether `group` leaves the last allocated space of the log to other essential commands.
    fn has_space_for(&self, group: &[Logged]) -> bool {
        let entries: Vec<Entry> = group.iter().map(stored).collect();
        self.log.store.reserve(group_bytes(&entries), Use::Normal).is_ok() || self.has_free_space()
    }

    fn has_free_space(&self) -> bool {
        self.log.store.available().is_ok_and(|bytes| bytes >= FREE_BYTES_MIN)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use headwater_core::ids::BucketId;
    use headwater_storage::{MemDisk, Options};

    use super::*;
    use crate::clock::SystemClock;
    use crate::{Dependencies, Engine};

    /// Fills a disk with buckets, leaves `free` bytes, and deletes buckets until that fails.
    /// Returns the number of deletions, and of those with a stored record.
    fn delete_on_a_full_disk(free: u64, is_recorded: bool) -> (usize, usize) {
        let disk = Arc::new(MemDisk::new());
        let clock = Box::new(SystemClock::new());
        let dependencies = Dependencies { disk: disk.clone(), clock, log_id: 1, directory_id: 2 };
        let options =
            Options { log_file_bytes: 64 << 10, disk_reserve: Some(4 << 20), ..Options::default() };
        let engine = Engine::open(dependencies, options).unwrap();
        let used: usize = disk.contents().iter().map(|(_, bytes)| bytes.len()).sum();
        disk.set_capacity(used as u64 + free);
        let submit = |command: Command, recording: Option<&Recording>| {
            engine.writer.submit_with(&command, crate::SubmitOptions::recorded(recording)).is_ok()
                && engine.commit().unwrap()
        };
        let bucket = |no: usize| BucketId::parse(&format!("{no:060}")).unwrap();
        let create = |no: &usize| submit(Command::CreateBucket(bucket(*no), None), None);
        let buckets = (0..10_000).take_while(create).count();
        let delete = |no| {
            let recording = Recording::new(AuditRecord::local("delete_bucket"));
            submit(Command::DeleteBucket(bucket(no)), is_recorded.then_some(&recording))
                .then(|| recording.applied().is_some_and(|(_, stamp)| stamp.seq > 0))
        };
        let deleted: Vec<bool> = (0..buckets).map_while(delete).collect();
        (deleted.len(), deleted.iter().filter(|is_stored| **is_stored).count())
    }

    #[test]
    fn records_prevent_no_deletion_on_a_disk_without_free_space() {
        let (deletions, _) = delete_on_a_full_disk(0, false);
        assert!(deletions > 0);
        assert_eq!(delete_on_a_full_disk(0, true), (deletions, 0));
    }

    #[test]
    fn records_of_deletions_use_the_disk_reserve() {
        let (deletions, _) = delete_on_a_full_disk(3 << 20, false);
        assert!(deletions > delete_on_a_full_disk(0, false).0);
        assert_eq!(delete_on_a_full_disk(3 << 20, true), (deletions, deletions));
    }
}
