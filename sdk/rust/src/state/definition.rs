//! The traits of a state, and its encoding in snapshots.

use std::sync::Arc;

use percent_encoding::percent_decode_str;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::error::{HeadwaterError, Result};
use crate::snapshot_info::{Owner, SnapshotInfo};

/// The state after the events of a JSON stream. `Default` is that of an empty stream.
pub trait State: Default {
    /// One message.
    type Event: Serialize + DeserializeOwned;

    /// Applies the next event.
    ///
    /// If a stored message is no `Event`, the load fails with [`HeadwaterError::Invalid`], which
    /// names its stream and offsets. A panic reaches the caller, and a warning names those.
    fn fold(&mut self, event: Self::Event);
}

/// The state of a [`StateHandle`](crate::StateHandle). Its snapshot is its JSON. A clone must
/// share nothing that `fold` changes.
///
/// ```
/// use headwater_client::{State, VersionedState};
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Default, Clone, PartialEq, Serialize, Deserialize)]
/// struct Balance(i64);
///
/// impl State for Balance {
///     type Event = i64;
///
///     fn fold(&mut self, cents: i64) {
///         self.0 += cents;
///     }
/// }
///
/// impl VersionedState for Balance {
///     const STATE_NAME: &str = "balance";
///     const VERSION: u64 = 1;
/// }
/// ```
pub trait VersionedState:
    State + Clone + PartialEq + Serialize + DeserializeOwned + Send + Sync + 'static
{
    /// Tells the snapshots of this state from those of another state of the same stream.
    ///
    /// A handle never starts from a snapshot with another name, and never replaces it. It uses
    /// a snapshot without a name only if the events before that are discarded, or if
    /// [`Self::migrate`] converts it as version 0.
    const STATE_NAME: &'static str;

    /// From 1 on. Raise it when the JSON or the result of `fold` changes.
    const VERSION: u64;

    /// Set it if `fold` never panics, so that an update of a large state does not clone it.
    ///
    /// By default, an update tries its events on a clone before it appends them, because a stored
    /// event at which `fold` panics stops every reader. With `true`, it folds them after the
    /// append, and clones only if you still hold the state of the previous result. It has no effect
    /// together with [`Self::ATTRS`], which needs the new state before the append.
    const INFALLIBLE_FOLD: bool = false;

    /// A summary of the state, such as `Some(|job| json!({ "status": job.status }))`. Each update
    /// stores it in the stream's attributes, in one step with its events, so that listings and the
    /// change feed agree with those events.
    ///
    /// It returns a JSON object. Only its members are set, and null removes one. If it panics, or
    /// the attributes would exceed 16 KiB, the update stores nothing. Updates then need the action
    /// `create`. After a plain append, and in a new fork, the next update repairs the summary.
    const ATTRS: Option<fn(&Self) -> Value> = None;

    /// Converts the snapshot of another version, which can also be a newer one. A snapshot that
    /// names no version has 0, and can hold any bytes. With `None`, the stream is folded from its
    /// beginning.
    fn migrate(_version: u64, _snapshot: &[u8]) -> Option<Self> {
        None
    }
}

/// What a load knows about the events before the snapshot.
#[derive(Clone, Copy)]
pub(super) enum History {
    Untried,
    Discarded,
}

/// Fails unless a reader would get an equal state.
pub(super) fn encode<S: VersionedState>(state: &S) -> Result<Vec<u8>> {
    let lossy = |cause: String| {
        HeadwaterError::Invalid(format!("the state does not survive its encoding as JSON: {cause}"))
    };
    let json = serde_json::to_vec(state).map_err(|error| lossy(error.to_string()))?;
    let decoded: S = serde_json::from_slice(&json).map_err(|error| lossy(error.to_string()))?;
    if decoded == *state { Ok(json) } else { Err(lossy("the decoded one differs".to_owned())) }
}

/// Returns the state in a snapshot. It declines one with `OFFSET_TRIMMED`, which becomes the error
/// of the load if the beginning of the stream is discarded.
pub(super) fn restore<S: VersionedState>(
    snapshot: &SnapshotInfo,
    json: &[u8],
    history: History,
) -> Result<Arc<S>> {
    match (snapshot.owner(S::STATE_NAME), history) {
        (Owner::Other(name), _) => {
            return Err(HeadwaterError::snapshot_declined(&describe_owner::<S>(name)));
        }
        (Owner::Same, _) | (_, History::Discarded) => {}
        // No handle has published it, so it can have what the events lack, such as a first state.
        (Owner::Unnamed, _) if snapshot.version() == Some(0) => {}
        (_, History::Untried) => {
            return Err(HeadwaterError::snapshot_declined("the snapshot may hold another state"));
        }
    }
    let state = match snapshot.version() {
        Some(version) if version == S::VERSION => serde_json::from_slice(json).map_err(|error| {
            HeadwaterError::Invalid(format!(
                "the snapshot is not a state of version {version}: {error}. Raise `VERSION`"
            ))
        }),
        Some(version) => S::migrate(version, json).ok_or_else(|| mismatch(version, S::VERSION)),
        None => Err(HeadwaterError::snapshot_declined(
            "the snapshot's version is unknown. Let the proxy pass on Stream-Snapshot-Content-Type",
        )),
    }?;
    Ok(Arc::new(state))
}

pub(super) fn describe_owner<S: VersionedState>(encoded_name: &str) -> String {
    let name = percent_decode_str(encoded_name).decode_utf8_lossy();
    format!("the snapshot belongs to the state {name:?}, not to {:?}", S::STATE_NAME)
}

fn mismatch(found: u64, own: u64) -> HeadwaterError {
    let advice = if found > own { "Upgrade this program" } else { "Convert it in `migrate`" };
    HeadwaterError::snapshot_declined(&format!(
        "the snapshot has version {found} instead of version {own}. {advice}"
    ))
}
