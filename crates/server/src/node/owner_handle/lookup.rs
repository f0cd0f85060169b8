//! Lookups in storage that only the owner's routes need.

use headwater_core::command::{Evidence, Target};
use headwater_core::ids::{Boundary, Offset, Record, WallTime};
use headwater_core::stream::read::StreamMetadata;

use super::OwnerHandle;
use crate::http::Failure;
use crate::node::engine_handle::lookup::look_up;

impl OwnerHandle {
    /// The last message boundary at or before `offset`, which must be readable.
    pub(crate) async fn floor(
        &self,
        metadata: &StreamMetadata,
        offset: Offset,
    ) -> Result<Boundary, Failure> {
        if offset == metadata.tail {
            return Ok(Boundary { offset, record: metadata.next });
        }
        if offset == metadata.retained {
            return Ok(Boundary { offset, record: metadata.first });
        }
        look_up(&self.engine, metadata, move |engine, metadata| {
            engine.store().floor(metadata.id, metadata.lineage.as_deref(), offset)
        })
        .await
    }

    /// What storage has at the offset of a snapshot or retention boundary. `None` if the stream's
    /// state suffices for the decision.
    pub(crate) async fn evidence(
        &self,
        metadata: &StreamMetadata,
        target: Target,
    ) -> Result<Option<Evidence>, Failure> {
        let found = self.find_evidence(metadata, target).await;
        self.unless_outdated(metadata, found).await
    }

    /// When the message before `target` was written. Damage must not keep it from being
    /// discarded, so it is no error here.
    pub(crate) async fn written_before(
        &self,
        metadata: &StreamMetadata,
        target: Target,
        evidence: Option<Evidence>,
    ) -> Option<WallTime> {
        let last = metadata.last_before(match target {
            Target::Record(record) => Record(record),
            Target::Offset(offset) if offset == metadata.tail => metadata.next,
            Target::Offset(_) | Target::Beyond => evidence?.record?,
        })?;
        let found =
            look_up(&self.engine, metadata, move |engine, metadata| engine.time_of(metadata, last));
        found.await.ok()?
    }

    /// Ignores the error of a lookup whose data was discarded meanwhile. That is no damage; the
    /// decision without evidence returns the right refusal.
    pub(crate) async fn unless_outdated<T>(
        &self,
        metadata: &StreamMetadata,
        found: Result<Option<T>, Failure>,
    ) -> Result<Option<T>, Failure> {
        if found.is_ok() {
            return found;
        }
        match self.engine.lookup_by_id(metadata.id).wait().await? {
            Ok(now) if now.retained == metadata.retained => found,
            Ok(_) | Err(_) => Ok(None),
        }
    }

    async fn find_evidence(
        &self,
        metadata: &StreamMetadata,
        target: Target,
    ) -> Result<Option<Evidence>, Failure> {
        let (offset, record) = match target {
            Target::Offset(offset) if offset > metadata.retained && offset < metadata.tail => {
                (offset, self.handle.boundary(metadata, offset).await?)
            }
            Target::Record(record) if record > metadata.first.0 && record < metadata.next.0 => {
                let record = Record(record);
                (self.handle.offset_of(metadata, record).await?, Some(record))
            }
            _ => return Ok(None),
        };
        Ok(Some(Evidence { stream: metadata.id, offset, record }))
    }
}
