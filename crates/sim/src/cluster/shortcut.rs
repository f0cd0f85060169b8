//! Injected bugs: each leaves out one rule of the protocol. They change the requests, the clock or
//! the callers of the code under test, which has no switches for them.

mod lease;
mod store;

use std::fmt;

pub(super) use store::ShortcutStore;

/// A rule of the protocol that is left out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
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
    /// Reads are answered without a look at the clock.
    LeaseNotChecked,
    /// The lease is checked before the request arrives.
    LeaseCheckedEarly,
    /// The clock stands still while the machine is suspended.
    ClockStopsInPause,
    /// A confirmation counts from its response.
    LeaseFromResponse,
    /// A commit renews the lease from its last attempt.
    LeaseFromLastAttempt,
    /// A confirmation reads the next slot, even if a frame was sent to it.
    ConfirmReadsTriedSlot,
    /// A successor serves at once.
    NoWait,
    /// A successor waits for 2 s instead of 2.2 s.
    ShortWait,
    /// A successor counts its wait from the beginning of its take-over.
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
    /// The sweep deletes unknown blobs without checking for a later claim.
    SweepBlobsUnconfirmed,
}

impl Shortcut {
    /// All shortcuts.
    pub fn all() -> impl Iterator<Item = Self> {
        [
            Self::SealDeleted,
            Self::VersionDeleted,
            Self::VersionOverwritten,
            Self::ClaimBeforeSeal,
            Self::DeleteBeforeVersion,
            Self::ExistsIsSuccess,
            Self::LogNameReused,
            Self::EpochNotWon,
            Self::LeaseNotChecked,
            Self::LeaseCheckedEarly,
            Self::ClockStopsInPause,
            Self::LeaseFromResponse,
            Self::LeaseFromLastAttempt,
            Self::ConfirmReadsTriedSlot,
            Self::NoWait,
            Self::ShortWait,
            Self::WaitFromBeforeSeal,
            Self::NoWaitInOwnDirectory,
            Self::CleanSealBeforeLastAnswer,
            Self::CleanSealBeforeServing,
            Self::FilesWithoutEpoch,
            Self::FileDeletedUnderReader,
            Self::SweepOwnFiles,
            Self::SweepLaterFiles,
            Self::SweepLaterSlots,
            Self::SweepInheritedFiles,
            Self::BlobUploadedAfterCommit,
            Self::BlobDeletedBeforeCommit,
            Self::BlobDeletedUnderReader,
            Self::SweepInheritedBlobs,
            Self::SweepBlobsUnconfirmed,
        ]
        .into_iter()
    }

    /// The shortcut that is displayed as `name`.
    pub fn named(name: &str) -> Option<Self> {
        Self::all().find(|shortcut| shortcut.to_string() == name)
    }
}

impl fmt::Display for Shortcut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}
