//! Long pages that the operating system copies directly from files to the socket, with `sendfile`
//! ([why](../../../../../docs/decisions/0013-long-pages-leave-without-being-copied.md)).

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use headwater_storage::{FileRange, Reader};

use super::PIECE_BYTES_MAX;
use super::blocking::next;
use super::format::Form;
use crate::auth::CredentialWatch;
use crate::common::limits::{ResponseMemory, Tenant};
use crate::common::metrics::WorkerMetrics;

/// A page that is sent piece by piece, without hyper after the response headers.
pub(crate) struct SendfileBody {
    form: Form,
    first: Option<FileRange>,
    /// `None` when everything was read.
    rest: Option<Reader>,
    response_memory: ResponseMemory,
    tenant: Tenant,
    worker_metrics: Arc<WorkerMetrics>,
    /// Ends the response when the credential of the request expires.
    credential_watch: Option<Box<CredentialWatch>>,
    /// Gets the length of each piece.
    observer: Option<Box<dyn FnMut(u64) + Send>>,
}

/// A piece of the page.
pub(crate) enum SendfilePart {
    /// Bytes in memory.
    Bytes(Bytes),
    /// A range of a file.
    File(FileRange),
}

impl SendfileBody {
    /// The page that begins with `first` and continues with the data of `reader`.
    pub(crate) fn new(
        form: Form,
        first: FileRange,
        reader: Reader,
        response_memory: ResponseMemory,
        tenant: Tenant,
        worker_metrics: Arc<WorkerMetrics>,
    ) -> Self {
        Self {
            form,
            first: Some(first),
            rest: Some(reader),
            response_memory,
            tenant,
            worker_metrics,
            credential_watch: None,
            observer: None,
        }
    }

    /// Ends the response when a credential expires.
    pub(crate) fn end_with(&mut self, credential_watch: CredentialWatch) {
        self.credential_watch = Some(Box::new(credential_watch));
    }

    /// See [`super::body::Body::observe`].
    pub(crate) fn observe(&mut self, observer: Box<dyn FnMut(u64) + Send>) {
        self.observer = Some(observer);
    }

    /// Resolves when the credential expires, with the error that ends the response.
    pub(crate) fn expired(&mut self) -> impl Future<Output = io::Error> + use<> {
        let mut credential_watch = self.credential_watch.take();
        async move {
            CredentialWatch::over_if_any(&mut credential_watch).await;
            io::Error::other("the credential of this request has ended")
        }
    }

    /// The bytes before the first piece, which are sent with the response headers.
    pub(crate) fn opening(&self) -> Bytes {
        self.form.begin()
    }

    /// The next piece, or `None` at the end.
    ///
    /// # Errors
    ///
    /// If the stream cannot be read. The response is then cut off.
    pub(crate) async fn next(&mut self) -> io::Result<Option<SendfilePart>> {
        let part = self.next_part().await?;
        if let (Some(observer), Some(part)) = (&mut self.observer, &part) {
            observer(match part {
                SendfilePart::Bytes(bytes) => bytes.len() as u64,
                SendfilePart::File(range) => range.unsent_bytes(),
            });
        }
        Ok(part)
    }

    async fn next_part(&mut self) -> io::Result<Option<SendfilePart>> {
        if let Some(first) = self.first.take() {
            return Ok(Some(self.shortened(first)));
        }
        let Some(mut reader) = self.rest.take() else { return Ok(None) };
        if reader.is_at_end() {
            return Ok(Some(SendfilePart::Bytes(self.form.finish())));
        }
        if let Some(range) = reader.next_file_range() {
            self.rest = Some(reader);
            return Ok(Some(self.shortened(range)));
        }
        // Memory is reserved before it is filled.
        let mut room = self.response_memory.for_piece(self.tenant, PIECE_BYTES_MAX as u64).await;
        let read = room.covering(next(self.tenant, reader)).await;
        let read = read.map_err(|failure| failure.broke_off(&self.worker_metrics))?;
        let Some((chunk, reader)) = read else { return Ok(None) };
        self.rest = Some(reader);
        self.form.give(chunk);
        let piece = self.form.take().unwrap_or_default();
        Ok(Some(SendfilePart::Bytes(room.hold(piece))))
    }

    fn shortened(&self, mut range: FileRange) -> SendfilePart {
        if self.form.ends_before(range.end()) {
            range.shorten();
        }
        SendfilePart::File(range)
    }
}
