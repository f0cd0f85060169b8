//! The server's part of the audit log: it limits the records of refused requests, counts what is
//! not stored, and copies records to the file of `--audit-log`.

mod file;

use std::num::{NonZeroU32, NonZeroU64};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use headwater_core::audit_log::{AuditRecord, Outcome, Stamp};
use headwater_core::ids::NodeTime;
use headwater_core::retention_rule::RetentionRule;
use headwater_engine::{Durable, Engine, Recording, wait_for_disk};
use headwater_uplink::wire::Tokens;
use parking_lot::Mutex;

use self::file::AuditLogFile;
use crate::common::limits::{RateKey, Rates};
use crate::config::Config;

/// The records of refusals that one client can cause: the burst, and the interval after it.
const CLIENT_REFUSALS: (u32, Duration) = (100, Duration::from_mins(1));

/// The same for all requests without a valid credential together.
const ANONYMOUS_REFUSALS: (u32, Duration) = (1_000, Duration::from_secs(30));

/// The records of refusals may take the size limit of the audit log divided by this number.
const REFUSALS_SIZE_DIVISOR: u64 = 4;

/// The shortest time between two records that count dropped ones, in milliseconds.
const DROP_RECORD_INTERVAL_MS: u64 = 60_000;

/// Why a record is not stored.
#[derive(Debug, Clone, Copy)]
enum DropReason {
    RateLimit,
    WriteFailed,
}

/// The names of [`DropReason`] in metrics and records.
const DROP_REASONS: [&str; 2] = ["rate_limit", "write_failed"];

/// What all workers share of the audit log.
pub(crate) struct AuditLog {
    rules: [RetentionRule; 2],
    client_refusals: Rates,
    anonymous_refusals: Rates,
    /// The number of records that were not stored, by [`DropReason`].
    dropped: [AtomicU64; 2],
    /// How many of them were counted in records, and when the next such record may be written.
    reported: Mutex<([u64; 2], NodeTime)>,
    file: Option<AuditLogFile>,
}

impl AuditLog {
    /// Checks the settings, and opens the file.
    pub(crate) fn start(config: &Config) -> Result<Self, String> {
        let settings = &config.audit_log;
        let age_ms = u64::try_from(settings.retention.as_millis()).unwrap_or(u64::MAX);
        if age_ms == 0 || settings.bytes_max == 0 {
            return Err("--audit-log-retention and --max-audit-log-size must be above 0".into());
        }
        let sizes = [settings.bytes_max, settings.bytes_max.div_ceil(REFUSALS_SIZE_DIVISOR)];
        let rule = |bytes| RetentionRule {
            max_age: NonZeroU64::new(age_ms),
            max_bytes: NonZeroU64::new(bytes),
            ..RetentionRule::default()
        };
        let rates = |(burst, interval)| {
            Rates::with_interval(interval, NonZeroU32::new(burst).unwrap_or(NonZeroU32::MIN))
        };
        let file = settings.file.as_ref().map(|path| AuditLogFile::open(path, &config.data_dir));
        Ok(Self {
            rules: sizes.map(rule),
            client_refusals: rates(CLIENT_REFUSALS),
            anonymous_refusals: rates(ANONYMOUS_REFUSALS),
            dropped: Default::default(),
            reported: Mutex::default(),
            file: file.transpose()?,
        })
    }

    /// Gives the retention settings to the engine that stores the records.
    pub(crate) fn configure(&self, engine: &Engine) {
        engine.writer.set_audit_log_rules(self.rules);
    }

    /// Whether a refused request of `client` gets a record. Otherwise it is counted as dropped.
    pub(crate) fn admit_refusal(&self, client: RateKey, now: NodeTime) -> bool {
        let admits = |rates: &Rates, key| rates.count(key, now, Tokens::Request).is_none();
        let is_admitted = admits(&self.client_refusals, client)
            && (!matches!(client, RateKey::Address(_))
                || admits(&self.anonymous_refusals, RateKey::Address(0)));
        if !is_admitted {
            self.count_drop(DropReason::RateLimit);
        }
        is_admitted
    }

    /// Stores a record that belongs to no command, and copies it to the file.
    pub(crate) async fn write(&self, engine: &Engine, record: &AuditRecord) -> Durable {
        let written = wait_for_disk(|| engine.writer.write_audit_record(record)).await;
        let not_stored = |_error| (Stamp { seq: 0, time: engine.now().wall }, Durable::Now);
        let (stamp, durable) = written.unwrap_or_else(not_stored);
        self.note(record, stamp);
        durable
    }

    /// Copies the record of a command to the file, if the command has changed something. `outcome`
    /// is what the client was told.
    pub(crate) fn finish_recording(&self, recording: &Recording, outcome: Outcome) {
        if let Some((record, stamp)) = recording.applied() {
            let mut record = record.clone();
            record.outcome = outcome;
            self.note(&record, *stamp);
        }
    }

    fn note(&self, record: &AuditRecord, stamp: Stamp) {
        if stamp.seq == 0 {
            self.count_drop(DropReason::WriteFailed);
        }
        if let Some(file) = &self.file {
            file.write(record.to_line_with_names(stamp));
        }
    }

    fn count_drop(&self, reason: DropReason) {
        self.dropped[reason as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// The number of dropped records, by reason. Those of `file` are missing only there.
    pub(crate) fn dropped(&self) -> [(&'static str, u64); 3] {
        let [limited, failed] = self.dropped.each_ref().map(|count| count.load(Ordering::Relaxed));
        let in_file = self.file.as_ref().map_or(0, AuditLogFile::dropped);
        [(DROP_REASONS[0], limited), (DROP_REASONS[1], failed), ("file", in_file)]
    }

    /// Stores the number of records that were dropped since the last such record, if one is due.
    pub(crate) fn report_drops(&self, engine: &Engine, is_stopping: bool) {
        let (now, mut reported) = (engine.now().node, self.reported.lock());
        let totals = self.dropped.each_ref().map(|count| count.load(Ordering::Relaxed));
        if totals == reported.0 || (now < reported.1 && !is_stopping) {
            return;
        }
        let mut record = AuditRecord::local("drop_records");
        record.outcome = Outcome::Dropped;
        for (at, reason) in DROP_REASONS.into_iter().enumerate() {
            record.details.insert(reason.into(), (totals[at] - reported.0[at]).into());
        }
        reported.1 = now.plus(DROP_RECORD_INTERVAL_MS);
        if let Ok((stamp, _soon_durable)) = engine.writer.write_audit_record(&record) {
            reported.0 = totals;
            self.note(&record, stamp);
        }
    }

    /// Waits a short time until the file has all records. Called at the end of the server.
    pub(crate) fn close(&self) {
        self.file.iter().for_each(AuditLogFile::close);
    }
}
