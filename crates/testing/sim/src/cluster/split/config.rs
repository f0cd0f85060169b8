//! What a caller can choose besides the seed.

use derive_more::Display;

/// Settings of a simulation.
#[derive(Debug, Clone, Copy, Default)]
pub struct Config {
    /// The injected bug, if any.
    pub bug: Option<Bug>,
    /// The only fault, instead of random ones.
    pub death: Option<Death>,
    /// Whether a moving bucket has a pool with workers.
    pub has_pool: bool,
    /// Whether to keep the trace as text.
    pub lines: bool,
}

/// An owner dies when the store has handled this many of its requests.
#[derive(Debug, Clone, Copy)]
pub enum Death {
    /// Counted from the request for the split.
    OfSource(usize),
    /// Counted from its first attempt to claim.
    OfTarget(usize),
}

/// An injected bug, which the checks must detect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Display)]
#[display("{self:?}")]
pub enum Bug {
    /// A read ignores the fence.
    ReadPassesFence,
    /// The copy of a slot returns before it is complete.
    ReadyBeforeLastSlot,
    /// A fence is lifted, although the abandoned version was not created.
    LiftWithoutAbandon,
    /// Snapshots are not copied.
    BlobLeftOut,
    /// The target wakes a subscription of the source.
    ForeignWake,
    /// The source does not wait for the audit of the target.
    DropBeforeAudit,
    /// A worker of the pool gets its wake before the lease is durable.
    WakeBeforeDurable,
    /// A redaction is acknowledged, and has no effect.
    RedactionLost,
}

impl Bug {
    /// All bugs.
    pub const ALL: [Self; 8] = [
        Self::ReadPassesFence,
        Self::ReadyBeforeLastSlot,
        Self::LiftWithoutAbandon,
        Self::BlobLeftOut,
        Self::ForeignWake,
        Self::DropBeforeAudit,
        Self::WakeBeforeDurable,
        Self::RedactionLost,
    ];
}
