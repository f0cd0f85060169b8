//! The stream that a request names.

use headwater_core::ids::{Incarnation, StreamName};
use headwater_core::stream::condition::check_incarnation;
use headwater_core::stream::read::StreamMetadata;
use headwater_core::wire::path::Surface;

use crate::http::response::respond::Failure;

/// A stream, and the URL surface of the request.
#[derive(Debug, Clone)]
pub(crate) struct StreamRef {
    pub(crate) surface: Surface,
    pub(crate) name: StreamName,
    /// The only stream of this name that the request may read or change.
    pub(crate) incarnation: Option<Incarnation>,
}

impl StreamRef {
    /// Refuses the metadata of another incarnation than the request names.
    pub(crate) fn check(&self, metadata: StreamMetadata) -> Result<StreamMetadata, Failure> {
        check_incarnation(self.incarnation, metadata.incarnation())?;
        Ok(metadata)
    }
}
