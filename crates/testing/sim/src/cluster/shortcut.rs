//! Injected bugs: each leaves out one rule of the protocol. They change the requests, the clock or
//! the callers of the code under test, which has no switches for them.

use derive_more::Display;

use super::Focus;
use crate::oracle::Violation;

/// A rule of the protocol that is left out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Display)]
#[display("{self:?}")]
pub enum Shortcut {
    /// The sweep deletes seals with their logs.
    SealDeleted,
    /// Old manifest versions are deleted.
    VersionDeleted,
    /// A manifest version is written without a condition.
    VersionOverwritten,
    /// The seal is sent after the claim.
    ClaimBeforeSeal,
    /// Garbage is deleted before the version that drops it is sent.
    DeleteBeforeVersion,
    /// The response "exists" counts as success.
    ExistsIsSuccess,
    /// A new log has the name of the one before the last, and so the slots that are left of it.
    LogNameReused,
    /// A claim is identified by its epoch alone, which two nodes may try to win.
    EpochNotWon,
    /// Reads are answered without a check of the clock.
    LeaseNotChecked,
    /// The lease is checked before the request arrives.
    LeaseCheckedEarly,
    /// The clock stands still while the machine is suspended.
    ClockStopsInPause,
    /// A confirmation counts from its response.
    LeaseFromResponse,
    /// A commit renews the lease from its last attempt.
    LeaseFromLastAttempt,
    /// A hedged commit renews the lease from its copy.
    LeaseFromHedge,
    /// The response "exists" to the copy of a commit counts as a seal.
    HedgeConflictIsFence,
    /// A confirmation reads the next slot, even if a frame was sent to it.
    ConfirmReadsTriedSlot,
    /// A successor serves at once.
    NoWait,
    /// A successor waits for 2 s instead of 2.2 s.
    ShortWait,
    /// A successor counts its wait from the beginning of its failover.
    WaitFromBeforeSeal,
    /// A node does not wait if the last owner ran in its directory, which may be a copy.
    NoWaitInOwnDirectory,
    /// An owner uses the rest of its lease after its clean seal.
    CleanSealBeforeLastAnswer,
    /// A successor that stops during its wait writes a clean seal.
    CleanSealBeforeServing,
    /// An upload replaces the files with the same number from other epochs.
    FilesWithoutEpoch,
    /// A file is deleted when a version drops it, whether it has readers or not.
    FileDeletedUnderReader,
    /// The sweep deletes files of its own epoch that no version names.
    SweepOwnFiles,
    /// The sweep deletes files of later epochs.
    SweepLaterFiles,
    /// The sweep deletes slots of later epochs.
    SweepLaterSlots,
    /// The sweep deletes files that the claim names and the newest version does not.
    SweepInheritedFiles,
    /// A blob is sent after the frame that refers to it.
    BlobUploadedAfterCommit,
    /// A blob becomes garbage before the entry that drops it is durable.
    BlobDeletedBeforeCommit,
    /// A reader does not keep its blob from being deleted.
    BlobDeletedUnderReader,
    /// The sweep deletes the blobs of the restored state.
    SweepInheritedBlobs,
    /// The sweep deletes unknown blobs at once, without checking for a later claim.
    SweepBlobsUnconfirmed,
    /// The sweep deletes the slots of earlier epochs before their delay has passed.
    SweepBeforeHorizon,
    /// A standby that prepares takes the checkpoint to cover all complete log files.
    PreparedSkipsLog,
    /// A standby answers from the lookup of an earlier request.
    LookupReused,
    /// The owner sends an update before its commit.
    UpdateBeforeDurability,
    /// The owner answers pings without a check of its lease.
    PingWithoutLease,
    /// The owner does not check the version of a standby's keys.
    AccessIgnored,
    /// A standby caches messages by name instead of by incarnation.
    CacheByName,
    /// A standby sends an append again whose outcome it does not know.
    AppendResent,
    /// A standby uses clear text because its peer has not upgraded the connection.
    ClearTextOnRequest,
    /// An owner admits a node with the token that it has sent to an owner without TLS.
    TokenAdmitted,
}

/// The shortcuts that need clients on the standbys. They do harm with any focus.
const OF_UPLINKS: [Shortcut; 8] = [
    Shortcut::LookupReused,
    Shortcut::UpdateBeforeDurability,
    Shortcut::PingWithoutLease,
    Shortcut::AccessIgnored,
    Shortcut::CacheByName,
    Shortcut::AppendResent,
    Shortcut::ClearTextOnRequest,
    Shortcut::TokenAdmitted,
];

/// Each shortcut, with the focus in which it does harm most often.
const SHORTCUTS: [(Shortcut, Focus); 35] = [
    (Shortcut::SealDeleted, Focus::Commits),
    (Shortcut::VersionDeleted, Focus::Versions),
    (Shortcut::VersionOverwritten, Focus::Uploads),
    (Shortcut::ClaimBeforeSeal, Focus::Failovers),
    (Shortcut::DeleteBeforeVersion, Focus::Commits),
    (Shortcut::ExistsIsSuccess, Focus::Commits),
    (Shortcut::LogNameReused, Focus::Failovers),
    (Shortcut::EpochNotWon, Focus::Failovers),
    (Shortcut::LeaseNotChecked, Focus::Commits),
    (Shortcut::LeaseCheckedEarly, Focus::Commits),
    (Shortcut::ClockStopsInPause, Focus::Commits),
    (Shortcut::LeaseFromResponse, Focus::Versions),
    (Shortcut::LeaseFromLastAttempt, Focus::Commits),
    (Shortcut::LeaseFromHedge, Focus::SlowStore),
    (Shortcut::HedgeConflictIsFence, Focus::SlowStore),
    (Shortcut::ConfirmReadsTriedSlot, Focus::Commits),
    (Shortcut::NoWait, Focus::Failovers),
    (Shortcut::ShortWait, Focus::Failovers),
    (Shortcut::WaitFromBeforeSeal, Focus::Failovers),
    (Shortcut::NoWaitInOwnDirectory, Focus::Failovers),
    (Shortcut::CleanSealBeforeLastAnswer, Focus::Failovers),
    (Shortcut::CleanSealBeforeServing, Focus::Failovers),
    (Shortcut::FilesWithoutEpoch, Focus::Uploads),
    (Shortcut::FileDeletedUnderReader, Focus::Readers),
    (Shortcut::SweepOwnFiles, Focus::Readers),
    (Shortcut::SweepLaterFiles, Focus::Sweeps),
    (Shortcut::SweepLaterSlots, Focus::Sweeps),
    (Shortcut::SweepInheritedFiles, Focus::Readers),
    (Shortcut::BlobUploadedAfterCommit, Focus::Commits),
    (Shortcut::BlobDeletedBeforeCommit, Focus::Commits),
    (Shortcut::BlobDeletedUnderReader, Focus::Uploads),
    (Shortcut::SweepInheritedBlobs, Focus::Commits),
    (Shortcut::SweepBlobsUnconfirmed, Focus::Sweeps),
    (Shortcut::SweepBeforeHorizon, Focus::Restores),
    (Shortcut::PreparedSkipsLog, Focus::Failovers),
];

impl Shortcut {
    /// All shortcuts.
    pub fn all() -> impl Iterator<Item = Self> {
        SHORTCUTS.into_iter().map(|(shortcut, _)| shortcut).chain(OF_UPLINKS)
    }

    /// Whether it needs [`super::Config::has_uplinks`].
    pub fn is_of_uplinks(self) -> bool {
        OF_UPLINKS.contains(&self)
    }

    /// Whether it needs standbys that prepare the state.
    pub(super) fn is_of_preparation(self) -> bool {
        self == Self::PreparedSkipsLog
    }

    /// The seeds from `start` on that are most likely to show its harm.
    pub fn seeds(self, start: u64) -> impl Iterator<Item = u64> {
        (start..u64::MAX).filter(move |seed| {
            self.is_of_uplinks() || SHORTCUTS.contains(&(self, Focus::of(*seed)))
        })
    }

    /// Whether `violation` is the harm that it does: to the data of clients, unless the shortcut
    /// can only end an owner.
    pub(super) fn is_shown_by(self, Violation(text): &Violation) -> bool {
        if self == Self::HedgeConflictIsFence {
            return text.starts_with("fenced:");
        }
        ["lost:", "stale:", "missing:", "repeated:", "exposed:"]
            .iter()
            .any(|kind| text.starts_with(kind))
    }

    /// The shortcut that is displayed as `name`.
    pub fn named(name: &str) -> Option<Self> {
        Self::all().find(|shortcut| shortcut.to_string() == name)
    }
}
