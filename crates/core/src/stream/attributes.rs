//! `PUT {stream}/attrs`: one small JSON object for the application's own data (`protocol.md` §20).
//! It does not affect offsets, `ETag` or snapshots.

use bytes::Bytes;

use crate::decision::{Decision, Receipt, Undecided};
use crate::entry::{Effects, Entry};
use crate::ids::{NodeTime, StreamId, StreamName};
use crate::state::{Now, State, View};

/// The command.
#[derive(Debug, Clone)]
pub struct SetAttributes {
    /// The name of the stream.
    pub name: StreamName,
    /// The JSON object as sent, already checked. `None` for an empty one.
    pub json: Option<Bytes>,
}

impl SetAttributes {
    pub(crate) fn decide(&self, view: &View<'_>, now: Now) -> Result<Decision, Undecided> {
        let stream = view.shard(self.name.shard())?.live(&self.name, now)?;
        let entry = Entry::AttributesSet { id: stream.id, json: self.json.clone(), at: now.node };
        Ok(Decision::Write(vec![entry.into()], Receipt::Done))
    }
}

/// Whether a JSON object has no members.
pub(crate) fn is_empty(object: &[u8]) -> bool {
    object.iter().filter(|byte| !byte.is_ascii_whitespace()).eq(b"{}")
}

impl State {
    pub(crate) fn apply_attributes(
        &mut self,
        id: StreamId,
        json: Option<&Bytes>,
        at: NodeTime,
    ) -> Effects {
        if let Some(stream) = self.streams.get_mut(id) {
            stream.renew(at);
            stream.set_attributes(json);
        }
        Effects::default()
    }
}
