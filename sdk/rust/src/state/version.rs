//! A state with a version, and its encoding in snapshots.

use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::loader::State;
use crate::error::{HeadwaterError, Result};
use crate::snapshot_info::SnapshotInfo;

/// The state of a [`StateHandle`](crate::StateHandle). Its snapshot is its JSON, so a handle does
/// not call [`State::restore`]. A clone must share nothing that `fold` changes.
pub trait VersionedState:
    State + Clone + PartialEq + Serialize + DeserializeOwned + Send + Sync + 'static
{
    /// From 1 on. Raise it when the JSON or the result of `fold` changes.
    const VERSION: u64;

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
) -> Result<CopyOnWrite<S>> {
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

fn mismatch(found: u64, own: u64) -> HeadwaterError {
    let advice = if found > own { "Upgrade this program" } else { "Convert it in `migrate`" };
    HeadwaterError::snapshot_declined(&format!(
        "the snapshot has version {found} instead of version {own}. {advice}"
    ))
}
