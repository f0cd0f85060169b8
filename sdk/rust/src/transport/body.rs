//! The body of a response, which fails after a time of silence.

use std::time::Duration;
use std::{io, mem};

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http::Response;
use http::header::CONTENT_LENGTH;
use tokio::time::timeout;

use super::failure::of_io;
use super::{Chunks, Transport};
use crate::error::Result;

/// `Content-Length` may be wrong, so a longer body grows as it arrives.
const MAX_RESERVED_BYTES: usize = 16 << 20;

pub(crate) struct Body {
    chunks: Chunks,
    expected_bytes: usize,
    limit: Duration,
    transport: Transport,
}

impl Body {
    pub(super) fn of(
        response: Response<Chunks>,
        limit: Duration,
        transport: &Transport,
    ) -> Response<Self> {
        let length = response.headers().get(CONTENT_LENGTH);
        let length = length.and_then(|length| length.to_str().ok()?.parse().ok());
        let expected_bytes = MAX_RESERVED_BYTES.min(length.unwrap_or_default());
        response.map(|chunks| Self { chunks, expected_bytes, limit, transport: transport.clone() })
    }

    /// The room that is worth reserving for the whole body.
    pub(crate) fn expected_bytes(&self) -> usize {
        self.expected_bytes
    }

    /// Like [`Self::chunk`], with the error of the connection.
    pub(crate) async fn raw_chunk(&mut self) -> io::Result<Option<Bytes>> {
        let next = timeout(self.limit, self.chunks.next()).await;
        next.map_err(|_elapsed| self.transport.silence())?.transpose()
    }

    pub(crate) async fn chunk(&mut self) -> Result<Option<Bytes>> {
        self.raw_chunk().await.map_err(of_io)
    }

    /// Receives the whole body, which can still be read afterwards.
    pub(crate) async fn buffer(&mut self) -> Result<Bytes> {
        let bytes = Bytes::from(self.collect_up_to(usize::MAX).await?);
        self.chunks = stream::iter([Ok(bytes.clone())]).boxed();
        Ok(bytes)
    }

    /// Receives about `length` bytes, which can still be read afterwards. Returns whether that is
    /// all.
    pub(crate) async fn buffer_up_to(&mut self, length: usize) -> Result<bool> {
        let bytes = self.collect_up_to(length).await?;
        let is_whole = bytes.len() < length;
        let rest = mem::replace(&mut self.chunks, stream::empty().boxed());
        let received = stream::iter([Ok(Bytes::from(bytes))]);
        self.chunks = if is_whole { received.boxed() } else { received.chain(rest).boxed() };
        Ok(is_whole)
    }

    pub(crate) async fn collect(mut self) -> Result<Vec<u8>> {
        self.collect_up_to(usize::MAX).await
    }

    pub(crate) async fn collect_up_to(&mut self, length: usize) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        while bytes.len() < length
            && let Some(chunk) = self.chunk().await?
        {
            bytes.reserve(self.expected_bytes.min(length).saturating_sub(bytes.len()));
            bytes.extend_from_slice(&chunk);
        }
        Ok(bytes)
    }
}
