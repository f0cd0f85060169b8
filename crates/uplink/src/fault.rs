//! Why a call has no answer.

use headwater_core::refusal::Refusal;
use headwater_engine::{Effect, EngineError};
use headwater_storage::Error;
use serde::{Deserialize, Serialize};

/// Why a call has no answer. Nothing was applied, unless [`Self::may_be_applied`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Fault {
    /// A rule of the protocol has refused it.
    Refused(#[serde(with = "as_json")] Refusal),
    /// Keys or buckets have changed since the standby admitted the request.
    AccessChanged,
    /// The call does not suit the uplink, or the owner has no memory for it.
    Declined,
    /// The messages were discarded or deleted after the lookup.
    Discarded,
    /// The stream has the most live readers, which is this number.
    ReaderLimit(u64),
    /// The owner has the most watches, which is this number.
    WatchLimit(u64),
    /// The owner's storage has failed before anything was applied.
    Failed(Cause),
    /// The owner's storage has failed during the wait for a commit.
    Interrupted(Cause),
    /// The uplink has ended, and the owner has not got the call or has ignored it.
    Unsent,
    /// The uplink has ended after the call was sent.
    Unanswered,
    /// The bucket has the most live readers, which is this number.
    BucketReaderLimit(u64),
}

/// The kind of an error of the owner's storage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// The disk is full.
    Full,
    /// Stored data is damaged.
    Damaged,
    /// The object store has not answered.
    Unavailable,
    /// The log has stopped, or the disk has failed.
    Stopped,
}

impl Fault {
    /// Whether an append with this fault may have been stored.
    pub fn may_be_applied(&self) -> bool {
        matches!(self, Self::Interrupted(_) | Self::Unanswered)
    }
}

impl Cause {
    pub(crate) fn of(error: &EngineError) -> Self {
        match error {
            it if it.is_full() => Self::Full,
            it if it.is_damage() => Self::Damaged,
            it if it.is_unavailable() => Self::Unavailable,
            _ => Self::Stopped,
        }
    }

    /// An error of this kind, for the standby.
    pub fn error(self, effect: Effect) -> EngineError {
        let detail = "the owner has reported it";
        let cause = match self {
            Self::Full => Error::full(detail),
            Self::Damaged => Error::corrupt("", 0, detail),
            Self::Unavailable => Error::unavailable("", detail),
            Self::Stopped => Error::stopped(detail),
        };
        EngineError { effect, cause: Some(cause) }
    }
}

impl From<Refusal> for Fault {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<EngineError> for Fault {
    fn from(error: EngineError) -> Self {
        let cause = Cause::of(&error);
        match error.effect {
            Effect::NotApplied => Self::Failed(cause),
            Effect::Unknown => Self::Interrupted(cause),
        }
    }
}

/// A refusal is sent as JSON, which names its variant. So a new refusal changes no other one.
pub(crate) mod as_json {
    use serde::{Deserialize as _, Deserializer, Serializer, de, ser};

    use super::Refusal;

    pub(crate) fn serialize<S: Serializer>(refusal: &Refusal, out: S) -> Result<S::Ok, S::Error> {
        out.serialize_str(&serde_json::to_string(refusal).map_err(ser::Error::custom)?)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<Refusal, D::Error> {
        serde_json::from_str(<&str>::deserialize(input)?).map_err(de::Error::custom)
    }
}
