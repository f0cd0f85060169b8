//! Writes checkpoints, and removes those that no manifest names. A checkpoint is the saved state of
//! all shards, so that a restart replays only the log after it.

use std::sync::Arc;

use headwater_core::ids::{Lsn, ShardNo, StreamId};
use headwater_format::checkpoint::{
    DIR, HEAD_BYTES, HEADS, IMAGE, block_header, header, parse_name, path,
};
use headwater_format::disk::Disk;
use headwater_format::error::{Error, Result};
use headwater_format::log_file::FileNo;
use headwater_format::manifest::{BlockRef, Deletions, Manifest};

use crate::background_file::BackgroundFile;
use crate::replay_backlog::ReplayBacklog;

/// Writes the images of shards into a new checkpoint file. Dropping it before it is finished
/// removes the file.
pub struct CheckpointWriter {
    number: u64,
    file: BackgroundFile,
    images: Vec<(ShardNo, Lsn, BlockRef)>,
    /// Replaces those of the manifest. They must include all deletions in the images.
    pub deletions: Option<Deletions>,
    /// A durable group up to which the newest image of each shard has all entries.
    pub covered: Lsn,
}

impl CheckpointWriter {
    /// Creates checkpoint file `number`.
    pub(crate) fn create(
        disk: Arc<dyn Disk>,
        log: Arc<ReplayBacklog>,
        number: u64,
        directory_id: u128,
    ) -> Result<Self> {
        let mut file = BackgroundFile::create(disk, log, path(number))?;
        file.write(&header(number, directory_id))?;
        Ok(Self { number, file, images: Vec::new(), deletions: None, covered: Lsn::ZERO })
    }

    /// Adds the image of `shard`, which includes all its entries up to `lsn`.
    ///
    /// # Errors
    /// `Full` or `Io`. The caller must then drop the checkpoint.
    pub fn add(&mut self, shard: ShardNo, lsn: Lsn, image: &[u8]) -> Result<()> {
        let block = self.write_block(IMAGE, shard.0, lsn, image)?;
        self.images.push((shard, lsn, block));
        Ok(())
    }

    /// Adds the newest log file of each stream.
    pub(crate) fn add_heads(&mut self, heads: &[(StreamId, FileNo)], lsn: Lsn) -> Result<BlockRef> {
        let mut bytes = Vec::with_capacity(heads.len() * HEAD_BYTES);
        for (stream, no) in heads {
            bytes.extend_from_slice(&stream.0.to_le_bytes());
            bytes.extend_from_slice(&no.to_le_bytes());
        }
        self.write_block(HEADS, 0, lsn, &bytes)
    }

    /// Makes the file durable.
    pub(crate) fn sync(&mut self) -> Result<()> {
        self.file.sync()?;
        self.file.sync_name()
    }

    pub(crate) fn images(&self) -> &[(ShardNo, Lsn, BlockRef)] {
        &self.images
    }

    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    /// Keeps the file, because a manifest may refer to it.
    pub(crate) fn keep(mut self) {
        self.file.keep();
    }

    fn write_block(&mut self, kind: u8, shard: u8, lsn: Lsn, body: &[u8]) -> Result<BlockRef> {
        let (position, len) = (self.file.len(), body.len() as u64);
        let block = BlockRef { file: self.number, position, len, crc: crc32c::crc32c(body) };
        self.file.write(&block_header(kind, shard, lsn, &block))?;
        self.file.write(body)?;
        Ok(block)
    }
}

/// Removes checkpoint files that `manifest` does not refer to.
pub(crate) fn remove_unnamed(disk: &dyn Disk, manifest: &Manifest) -> Result<()> {
    let failed = |source| Error::io(DIR, "removing old checkpoints", source);
    for name in disk.list(DIR).map_err(failed)? {
        let Some(number) = parse_name(&name) else { continue };
        // A newer file belongs to a checkpoint that is still being written.
        let old = number <= manifest.last_checkpoint;
        if old && manifest.blocks().all(|block| block.file != number) {
            disk.remove(&path(number)).map_err(failed)?;
        }
    }
    Ok(())
}

/// Removes checkpoint files that no manifest ever named.
pub(crate) fn remove_unfinished(disk: &dyn Disk, manifest: &Manifest) -> Result<()> {
    let failed = |source| Error::io(DIR, "removing an unfinished checkpoint", source);
    for name in disk.list(DIR).map_err(failed)? {
        if parse_name(&name).is_some_and(|number| number > manifest.last_checkpoint) {
            disk.remove(&format!("{DIR}/{name}")).map_err(failed)?;
        }
    }
    Ok(())
}
