//! Injected bugs. Each violates one guarantee, and the oracle must detect it. Otherwise the oracle
//! does not check that guarantee.

use derive_more::Display;
use headwater_testkit::disk::DiskFault;

/// An injected bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Display)]
#[expect(missing_docs, reason = "`promise` says what each one breaks")]
#[display("{self:?}")]
pub enum Bug {
    SyncDoesNothing,
    DirectorySyncDoesNothing,
    LengthNotSynced,
    WriteDropped,
    WriteCutShort,
    WriteMisdirected,
    ReadBitFlipped,
    RenameNotDurable,
    AnswerBeforeDurable,
    UncommittedRead,
    DuplicateStored,
    AppendedTwice,
    CloseForgotten,
    RetentionForgotten,
    ForkOffByOne,
    SnapshotBytesChanged,
    AttributesForgotten,
    DeletedComesBack,
    OlderStateRecovered,
    NewestLogFileIgnored,
    OldestLogFileReclaimed,
    SegmentNotSynced,
    SegmentReclaimed,
    PurgeLeavesLogFile,
    ImportedFlagForgotten,
    DefaultRuleIgnored,
    SnapshotGraceIgnored,
    RuleIgnoresCursors,
    RuleTimerLost,
    DiscardNotReported,
    AckSkipsMessages,
    AckInsideMessageAccepted,
    CursorLostAtRestart,
    WebhookBeforeDurable,
    StaleWakeAccepted,
    StallDelaySkipped,
    WakeTimerLost,
    LogGrowsAtRest,
    FeedOmitsDeletion,
    FeedResumesAtTheEnd,
    AtomicAppendSplit,
    RedactionTooLong,
    RedactionKeepsSnapshot,
    ReadIgnoresRedaction,
    PurgeLeavesRedactedBytes,
}

impl Bug {
    /// All bugs.
    pub const ALL: [Self; 45] = [
        Self::SyncDoesNothing,
        Self::DirectorySyncDoesNothing,
        Self::LengthNotSynced,
        Self::WriteDropped,
        Self::WriteCutShort,
        Self::WriteMisdirected,
        Self::ReadBitFlipped,
        Self::RenameNotDurable,
        Self::AnswerBeforeDurable,
        Self::UncommittedRead,
        Self::DuplicateStored,
        Self::AppendedTwice,
        Self::CloseForgotten,
        Self::RetentionForgotten,
        Self::ForkOffByOne,
        Self::SnapshotBytesChanged,
        Self::AttributesForgotten,
        Self::DeletedComesBack,
        Self::OlderStateRecovered,
        Self::NewestLogFileIgnored,
        Self::OldestLogFileReclaimed,
        Self::SegmentNotSynced,
        Self::SegmentReclaimed,
        Self::PurgeLeavesLogFile,
        Self::ImportedFlagForgotten,
        Self::DefaultRuleIgnored,
        Self::SnapshotGraceIgnored,
        Self::RuleIgnoresCursors,
        Self::RuleTimerLost,
        Self::DiscardNotReported,
        Self::AckSkipsMessages,
        Self::AckInsideMessageAccepted,
        Self::CursorLostAtRestart,
        Self::WebhookBeforeDurable,
        Self::StaleWakeAccepted,
        Self::StallDelaySkipped,
        Self::WakeTimerLost,
        Self::LogGrowsAtRest,
        Self::FeedOmitsDeletion,
        Self::FeedResumesAtTheEnd,
        Self::AtomicAppendSplit,
        Self::RedactionTooLong,
        Self::RedactionKeepsSnapshot,
        Self::ReadIgnoresRedaction,
        Self::PurgeLeavesRedactedBytes,
    ];

    /// Maximum number of seeds until it must be detected.
    pub fn seeds_max(self) -> u64 {
        match self {
            Self::RenameNotDurable | Self::LengthNotSynced => 200,
            Self::SegmentReclaimed => 400,
            _ => 60,
        }
    }

    /// The misbehaviour of the disk, if the bug is one.
    pub(crate) fn disk_fault(self) -> Option<DiskFault> {
        Some(match self {
            Self::SyncDoesNothing => DiskFault::Sync,
            Self::DirectorySyncDoesNothing => DiskFault::SyncDir,
            Self::LengthNotSynced => DiskFault::Length,
            Self::WriteDropped => DiskFault::DroppedWrite(40),
            Self::WriteCutShort => DiskFault::ShortWrite(40),
            Self::WriteMisdirected => DiskFault::Misdirected(40),
            Self::ReadBitFlipped => DiskFault::BadRead(60),
            Self::RenameNotDurable => DiskFault::Rename,
            Self::SegmentNotSynced => DiskFault::SegmentSync,
            _ => return None,
        })
    }
}
