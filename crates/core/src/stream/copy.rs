//! Copies (`protocol.md` §5): streams that begin where their source was trimmed, and that store
//! where their messages come from. An offset that a client has saved from the source is then either
//! valid in the copy, or refused.

use std::sync::Arc;

use crate::content::ContentType;
use crate::entry::{Effects, Entry};
use crate::ids::{Offset, Record, StreamId};
use crate::state::{Snapshot, State};
use crate::stream::fork::Inherited;
use crate::values::Provenance;

/// The headers with which `PUT` creates a copy.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CopyOptions {
    /// `Stream-Start-Offset` and `Stream-Start-Record`. A fork has none.
    pub start: Option<(Offset, Record)>,
    /// `Stream-Imported` and `Stream-Copy-Of`.
    pub provenance: Provenance,
}

impl CopyOptions {
    /// What a stream that is no fork begins with. With a start, it is trimmed there as by a rule.
    pub(crate) fn beginning(&self, content: ContentType) -> Inherited {
        let empty = Inherited::nothing(content);
        let Some(start) = self.start else { return empty };
        let snapshot = Some(Box::new(Snapshot::placeholder(start)));
        Inherited { start, retained: start, is_trimmed: true, snapshot, ..empty }
    }

    /// The entry that stores the provenance of a new stream, if it has one.
    pub(crate) fn entry(&self, id: StreamId, inherited: &Inherited) -> Option<Entry> {
        let mut provenance = self.provenance.clone();
        provenance.is_imported |= inherited.is_imported;
        (provenance != Provenance::default())
            .then(|| Entry::ProvenanceSet { id, provenance: Arc::new(provenance) })
    }
}

impl State {
    pub(crate) fn apply_provenance_set(
        &mut self,
        id: StreamId,
        provenance: &Arc<Provenance>,
    ) -> Effects {
        if let Some(stream) = self.streams.get_mut(id) {
            stream.change_rare(|rare| rare.provenance = Some(Arc::clone(provenance)));
        }
        Effects::default()
    }
}
