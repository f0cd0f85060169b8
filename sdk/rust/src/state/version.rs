//! A state with a name and a version, and its encoding in snapshots.

use std::sync::Arc;

use percent_encoding::percent_decode_str;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::loader::{History, State};
use crate::error::{HeadwaterError, Result};
use crate::snapshot_info::{Owner, SnapshotInfo};

/// The state of a [`StateHandle`](crate::StateHandle). Its snapshot is its JSON, so a handle does
/// not call [`State::restore`]. A clone must share nothing that `fold` changes.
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
    /// A handle never starts from a snapshot with another name, and never replaces it. If only the
    /// state or only the snapshot has a name, the handle folds all events, and uses the snapshot
    /// only if those are discarded.
    const STATE_NAME: &'static str = "";

    /// From 1 on. Raise it when the JSON or the result of `fold` changes.
    const VERSION: u64;

    /// Set it if `fold` never panics, so that an update of a large state does not clone it.
    ///
    /// By default, an update tries its events on a clone before it appends them, because a stored
    /// event at which `fold` panics stops every reader. With `true`, it folds them after the
    /// append, and clones only if you still hold the state of the previous result.
    const INFALLIBLE_FOLD: bool = false;

    /// Converts the snapshot of another version, which can also be a newer one. A snapshot that
    /// names no version has 0. With `None`, the stream is folded from its beginning.
    fn migrate(_version: u64, _snapshot: &[u8]) -> Option<Self> {
        None
    }
}

/// Clones the state only if the application still holds it at the next event.
#[derive(Default)]
pub(super) struct CopyOnWrite<S>(pub(super) Arc<S>);

impl<S: VersionedState> State for CopyOnWrite<S> {
    type Event = S::Event;

    fn fold(&mut self, event: S::Event) {
        Arc::make_mut(&mut self.0).fold(event);
    }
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

pub(super) fn restore<S: VersionedState>(
    snapshot: &SnapshotInfo,
    json: &[u8],
    history: History,
) -> Result<CopyOnWrite<S>> {
    match (snapshot.owner(S::STATE_NAME), history) {
        (Owner::Other(name), _) => {
            return Err(HeadwaterError::snapshot_declined(&describe_owner::<S>(name)));
        }
        (Owner::Same, _) | (_, History::Discarded) => {}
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
    Ok(CopyOnWrite(Arc::new(state)))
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
