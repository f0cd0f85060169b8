//! `PUT` and `PATCH {stream}/attrs`: one small JSON object for the application's own data
//! (`protocol.md` §20). It does not affect offsets, `ETag` or snapshots.

use bytes::Bytes;

use crate::decision::{Decision, Receipt, Undecided};
use crate::entry::{Effects, Entry};
use crate::ids::{NodeTime, StreamId, StreamName};
use crate::invalid::{Invalid, code, shown};
use crate::json;
use crate::refusal::Refusal;
use crate::state::{Now, State, View};

/// The maximum length of the attributes' JSON object, in bytes.
pub const ATTRIBUTES_BYTES_MAX: usize = 16 * 1024;

/// The command that replaces all attributes.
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

/// The command that changes some attributes, and keeps the others.
#[derive(Debug, Clone)]
pub struct MergeAttributes {
    /// The name of the stream.
    pub name: StreamName,
    /// A JSON object, already checked. Its top-level members are set, and `null` removes one.
    pub changes: Bytes,
}

impl MergeAttributes {
    /// Like [`SetAttributes`], this is a write even if nothing changes. So its conditions and its
    /// lease always apply, and it renews a TTL.
    pub(crate) fn decide(&self, view: &View<'_>, now: Now) -> Result<Decision, Undecided> {
        let stream = view.shard(self.name.shard())?.live(&self.name, now)?;
        let (id, present) = (stream.id, stream.attributes());
        let changed =
            merged((id, &self.name), present, &self.changes, now).map_err(Refusal::from)?;
        let unchanged = || Entry::AttributesSet { id, json: present.cloned(), at: now.node };
        Ok(Decision::Write(vec![changed.unwrap_or_else(unchanged).into()], Receipt::Done))
    }
}

/// The entry that applies `changes` to the `present` attributes of a stream. `None` if they change
/// nothing.
pub(crate) fn merged(
    (id, name): (StreamId, &StreamName),
    present: Option<&Bytes>,
    changes: &[u8],
    now: Now,
) -> Result<Option<Entry>, Invalid> {
    let invalid = |why: String| {
        Invalid::new(
            code::INVALID_ATTRIBUTES,
            format!("the attributes of {} {why}", shown(name.local())),
        )
    };
    let merged = json::merge(present.map_or(b"{}", Bytes::as_ref), changes);
    let Some(text) = merged.map_err(|error| invalid(format!("cannot be changed: {error}")))? else {
        return Ok(None);
    };
    if text.len() > ATTRIBUTES_BYTES_MAX {
        let bytes = text.len();
        return Err(invalid(format!("would have {bytes} bytes, more than {ATTRIBUTES_BYTES_MAX}")));
    }
    let json = (!is_empty(text.as_bytes())).then(|| Bytes::copy_from_slice(text.as_bytes()));
    Ok(Some(Entry::AttributesSet { id, json, at: now.node }))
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
