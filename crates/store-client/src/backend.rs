//! What all kinds of store have in common.

use async_trait::async_trait;
use bytes::Bytes;
use object_store::list::PaginatedListStore;
use object_store::path::Path;

/// One kind of store.
#[async_trait]
pub(crate) trait Backend: Send + Sync {
    fn objects(&self) -> &dyn Objects;

    /// The URL of the service or the bucket, if stores of this kind differ in their consistency.
    fn endpoint(&self) -> Option<&str> {
        None
    }

    /// Whether a PUT creates directories, which stay after their last object is deleted.
    fn has_directories(&self) -> bool {
        false
    }

    /// The offset with which the library lists the keys after `key`.
    fn offset_after(&self, key: String) -> String {
        key
    }

    /// See [`crate::ObjectStore::prepare`].
    fn prepare(&self, _body: &Bytes) {}

    /// Sends a plain `DELETE`.
    async fn delete_one(&self, path: &Path) -> object_store::Result<()>;
}

/// The library's client for a bucket.
pub(crate) trait Objects: object_store::ObjectStore + PaginatedListStore {}

impl<T: object_store::ObjectStore + PaginatedListStore> Objects for T {}

/// Passes an error of ours through the library.
pub(crate) fn generic(
    error: impl std::error::Error + Send + Sync + 'static,
) -> object_store::Error {
    object_store::Error::Generic { store: "headwater", source: Box::new(error) }
}
