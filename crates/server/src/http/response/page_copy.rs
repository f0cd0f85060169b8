//! The body of a short page, as one copy. It needs no permit of memory and leaves in one piece. A
//! slice would keep the whole buffer in memory that its messages were read or written with.

use headwater_storage::{Chunk, Reader};

use super::blocking::next;
use super::body::Body;
use super::failure::Failure;
use super::format::{Form, Page};
use crate::common::limits::Tenant;

/// The part of a body that was read so far.
pub(crate) struct PageCopy {
    form: Form,
    bytes: Vec<u8>,
}

impl PageCopy {
    pub(crate) fn new(form: Form, page: Page) -> Self {
        let len = form.len(page).and_then(|len| usize::try_from(len).ok());
        let mut bytes = Vec::with_capacity(len.unwrap_or(0));
        bytes.extend_from_slice(&form.begin());
        Self { form, bytes }
    }

    /// Adds the chunks that `reader` has without a wait for the disk.
    pub(crate) fn add_ready(&mut self, reader: &mut Reader) -> Result<(), Failure> {
        while !reader.is_at_end()
            && let Some(chunk) = reader.next_now()?
        {
            self.add(chunk);
        }
        Ok(())
    }

    /// The body with all remaining chunks of `reader`.
    pub(crate) async fn complete(
        mut self,
        tenant: Tenant,
        mut reader: Reader,
    ) -> Result<Body, Failure> {
        while let Some((chunk, rest)) = next(tenant, reader).await? {
            self.add(chunk);
            reader = rest;
        }
        Ok(self.finish())
    }

    /// The body, after its last chunk was added.
    pub(crate) fn finish(mut self) -> Body {
        self.bytes.extend_from_slice(&self.form.finish());
        Body::Full(self.bytes.into())
    }

    fn add(&mut self, chunk: Chunk) {
        self.form.give(chunk);
        while let Some(piece) = self.form.take() {
            self.bytes.extend_from_slice(&piece);
        }
    }
}
