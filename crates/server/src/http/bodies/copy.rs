//! The copy of a body that is passed on or stored piece by piece. It allows another attempt.
//!
//! A split declines requests of any size. So a node that expects one moves a long copy to a
//! temporary file. A copy that finds no room is given up, and its request goes on.

use std::io;
use std::mem::take;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use headwater_format::disk::TemporaryFile;
use headwater_os::random;
use tokio::time::timeout;

use super::{Bodies, BodyMemory};
use crate::common::blocking;
use crate::common::limits::{Budget, Permit, Tenant};
use crate::config::Config;
use crate::http::request::body::put_back::{CopyFile, PutBack};
use crate::http::{Failure, RequestBody};

/// The most bytes of one copy that stay in memory.
const MEMORY_BYTES_MAX: u64 = 4 << 20;

/// The most files of a node.
const FILES_MAX: u64 = 64;

/// All files together take at most this many times the longest body.
const LONGEST_BODIES_MAX: u64 = 16;

/// The part of a body that an attempt has read: `file`, then `unwritten`, then `rest`.
#[derive(Default)]
pub(crate) struct BodyCopy {
    file: Option<CopyFile>,
    /// On its way to the file. The attempt can end during that write.
    unwritten: [Bytes; 2],
    rest: BytesMut,
    memory: BodyMemory,
    is_lost: bool,
}

/// The limits on the files of a node.
#[derive(Clone)]
pub(crate) struct CopyFiles {
    config: Arc<Config>,
    descriptors: Arc<Budget>,
    /// In bytes.
    space: Arc<Budget>,
}

impl BodyCopy {
    /// An empty copy whose memory counts the part of `body` that was put back.
    pub(crate) fn counting(bodies: &Bodies, body: &RequestBody) -> Result<Self, Failure> {
        let mut copy = Self::default();
        let len = body.buffered_len();
        bodies.widen(&mut copy.memory, body.tenant(), len, len as u64)?;
        Ok(copy)
    }

    /// The copy has `piece` from the first poll on. If the call is cancelled, a rewind must follow.
    pub(crate) async fn add(&mut self, bodies: &Bodies, tenant: Tenant, piece: &Bytes) {
        if self.is_lost {
            return;
        }
        let len = self.rest.len() + piece.len();
        if len as u64 <= MEMORY_BYTES_MAX
            && bodies.widen(&mut self.memory, tenant, len, MEMORY_BYTES_MAX).is_ok()
        {
            self.rest.extend_from_slice(piece);
            return;
        }
        self.unwritten = [take(&mut self.rest).freeze(), piece.clone()];
        if let Some(files) = &bodies.copy_files {
            let write = timeout(files.config.store.timeout, Box::pin(self.write(files, tenant)));
            match write.await.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                Ok(()) => return,
                Err(error) => tracing::debug!(%error, "cannot keep a copy of a long body"),
            }
        }
        *self = Self { is_lost: true, ..Self::default() };
    }

    async fn write(&mut self, files: &CopyFiles, tenant: Tenant) -> io::Result<()> {
        let copy = match &mut self.file {
            Some(copy) => copy,
            none => none.insert(files.create(tenant).await?),
        };
        let pieces = self.unwritten.clone();
        if !copy.space.grow(|| tenant, pieces.iter().map(|piece| piece.len() as u64).sum()) {
            return Err(io::ErrorKind::QuotaExceeded.into());
        }
        let file = Arc::clone(&copy.file);
        let config = Arc::clone(&files.config);
        let start = copy.len;
        let append = blocking::spawn(move || {
            check_free_space(&file, &config)?;
            pieces.iter().try_fold(start, |at, piece| {
                file.write_at(piece, at).map(|()| at + piece.len() as u64)
            })
        });
        copy.len = append.await??;
        self.unwritten = Default::default();
        Ok(())
    }

    /// Makes `body` unread again. Returns false if that is not possible.
    pub(crate) fn rewind(&mut self, body: &mut RequestBody) -> bool {
        body.put_back_parts(self.take_parts());
        !self.is_lost
    }

    /// Leaves the copy with `body`, until the attempt ends.
    pub(super) fn keep_in(&mut self, body: &mut RequestBody) {
        if !self.is_lost {
            body.keep_copy(self.take_parts(), self.memory.take());
        }
    }

    fn take_parts(&mut self) -> PutBack {
        let pieces = take(&mut self.unwritten).into_iter().chain([take(&mut self.rest).freeze()]);
        PutBack::new(self.file.take(), pieces)
    }
}

impl CopyFiles {
    /// `None` for a node that expects no split.
    pub(crate) fn new(config: &Arc<Config>) -> Option<Self> {
        (config.store.split_from.is_some() || config.store.forward_moved).then(|| Self {
            config: Arc::clone(config),
            descriptors: Budget::new(FILES_MAX),
            space: Budget::new(config.longest_body().saturating_mul(LONGEST_BODIES_MAX)),
        })
    }

    async fn create(&self, tenant: Tenant) -> io::Result<CopyFile> {
        let descriptor = self.descriptors.take(tenant, 1).ok_or(io::ErrorKind::QuotaExceeded)?;
        let path = self.config.data_dir.join(format!(".body-{:x}", random::id()));
        let file = blocking::spawn(move || TemporaryFile::create(&path)).await??;
        Ok(CopyFile::new(file, Permit::empty(Arc::clone(&self.space)), descriptor))
    }
}

/// Copies leave the reserve of the disk free, and the room to store one more body.
fn check_free_space(file: &TemporaryFile, config: &Config) -> io::Result<()> {
    let reserve = config.disk_reserve.unwrap_or(headwater_storage::RESERVE_BYTES_MAX);
    if file.free_space()? < reserve.saturating_add(config.longest_body()) {
        return Err(io::ErrorKind::StorageFull.into());
    }
    Ok(())
}
