//! The manifest: the only list of checkpoint images, of log files before the checkpoint, and of
//! segments. A new one is written and synced first, and then replaces the old one by a rename. A
//! damaged manifest is never replaced by an older one.

mod features;

use headwater_core::ids::{Lsn, NodeTime, SHARD_COUNT, StreamId};

use self::features::VERSION_WITH_FLAGS;
pub use self::features::{Features, VERSION, VERSION_MAX};
use crate::codec::{self, Cursor};
use crate::disk::Disk;
use crate::error::{Error, Kind, Result};
use crate::log_file::FileNo;
use crate::names;
use crate::segment::{Segment, SegmentNo};

/// A long manifest is synced in parts of this length, since a commit may wait for a running sync.
const SYNCED_BYTES_MAX: usize = 1 << 20;

/// The name of the manifest.
pub const PATH: &str = names::MANIFEST;
/// The name of the next manifest while it is written.
pub const NEXT_PATH: &str = names::NEXT_MANIFEST;

const MAGIC: [u8; 8] = *b"HWATRMAN";
/// The version without segments, which can still be read.
const VERSION_WITHOUT_SEGMENTS: u32 = 1;
/// The first version with [`Deletions`].
const VERSION_WITH_DELETIONS: u32 = 7;

/// Whether `disk` has a data directory.
pub fn is_data_directory(disk: &dyn Disk) -> Result<bool> {
    let manifest = disk.open_if_exists(PATH);
    Ok(manifest.map_err(|e| Error::io(PATH, "reading the manifest", e))?.is_some())
}

/// The version of the directory on `disk`, if the next start will upgrade it. Older programs cannot
/// read the upgraded directory.
pub fn upgraded_from(disk: &dyn Disk) -> Option<u32> {
    let mut head = [0; MAGIC.len() + 4];
    disk.open(PATH).ok()?.read_at(&mut head, 0).ok()?;
    let version = u32::from_le_bytes(*head.last_chunk()?);
    (head.starts_with(&MAGIC) && (1..VERSION).contains(&version)).then_some(version)
}

/// The position of a block in a checkpoint file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BlockRef {
    /// The number of the checkpoint file, from 1.
    pub file: u64,
    /// The position of the block's header.
    pub position: u64,
    /// The length of the content after the header.
    pub len: u64,
    /// The checksum of the content.
    pub crc: u32,
}

/// A log file with a footer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IndexedFile {
    /// The first group in it.
    pub first_lsn: Lsn,
    /// The last group in it.
    pub last_lsn: Lsn,
    /// The length of the file.
    pub len: u64,
}

/// The checkpoint state of one shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ShardRef {
    /// The image has all entries of the shard up to this one. Without an image, there are none.
    pub lsn: Lsn,
    /// `None` if the shard was never saved.
    pub image: Option<BlockRef>,
}

/// The deletions that are not erased yet. Replay finds those after the checkpoint.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Deletions {
    /// The time of the oldest one whose data the files may have.
    pub oldest: Option<NodeTime>,
    /// The purges whose replaced objects an object store may still have, oldest first.
    pub in_store: Vec<StoredPurge>,
}

/// A purge that is complete except for an object store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoredPurge {
    /// The time of its oldest deletion.
    pub oldest: NodeTime,
    /// The store's epoch in which it has replaced the files. The maximum if that is unknown.
    pub epoch: u64,
}

/// The whole manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Manifest {
    /// The version that was read. A manifest is written in the version of its features.
    pub version: u32,
    /// What the directory may have that older programs cannot read.
    pub features: Features,
    /// The random id of the data directory.
    pub directory_id: u128,
    /// When the manifest was written, all entries up to this one were durable.
    pub lsn: Lsn,
    /// The newest node time when the manifest was written.
    pub newest_time: NodeTime,
    /// The highest number of any checkpoint file.
    pub last_checkpoint: u64,
    /// The first log file that is not in `files`. This and later files are found by their names.
    pub floor: FileNo,
    /// The lsn at which these files begin.
    pub floor_lsn: Lsn,
    /// The newest file before `floor` of each stream.
    pub heads: Option<BlockRef>,
    /// The checkpoint state of each shard, by its number.
    pub shards: Vec<ShardRef>,
    /// The files before `floor`, each with a durable footer.
    pub files: Vec<(FileNo, IndexedFile)>,
    /// The highest number of any segment.
    pub last_segment: SegmentNo,
    /// The segments, in ascending order.
    pub segments: Vec<Segment>,
    /// What a purge has yet to erase.
    pub deletions: Deletions,
}

impl Manifest {
    /// The manifest of a new data directory.
    pub fn new(directory_id: u128) -> Self {
        Self {
            version: VERSION,
            features: Features::NONE,
            directory_id,
            lsn: Lsn::ZERO,
            newest_time: NodeTime(0),
            last_checkpoint: 0,
            floor: 1,
            floor_lsn: Lsn(1),
            heads: None,
            shards: vec![ShardRef::default(); SHARD_COUNT],
            files: Vec::new(),
            last_segment: 0,
            segments: Vec::new(),
            deletions: Deletions::default(),
        }
    }

    /// All shards are saved up to this entry.
    pub fn saved(&self) -> Lsn {
        self.shards.iter().map(|shard| shard.lsn).min().unwrap_or(Lsn::ZERO)
    }

    /// All blocks that this manifest refers to.
    pub fn blocks(&self) -> impl Iterator<Item = BlockRef> {
        self.shards.iter().filter_map(|shard| shard.image).chain(self.heads)
    }

    /// Reads the manifest. `None` if there is none.
    ///
    /// # Errors
    /// `Corrupt` if it is damaged, `Format` for another version.
    pub fn load(disk: &dyn Disk) -> Result<Option<Self>> {
        let failed = |source| Error::io(PATH, "reading the manifest", source);
        let file = match disk.open(PATH) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            other => other.map_err(failed)?,
        };
        let len = file.len().map_err(failed)?;
        let mut bytes = vec![0; usize::try_from(len).unwrap_or(0)];
        let read = file.read_at(&mut bytes, 0).map_err(failed)?;
        bytes.truncate(read);
        Self::decode(&bytes).map(Some)
    }

    /// Replaces the manifest durably: after this call, a power failure cannot restore the old one.
    ///
    /// # Errors
    /// After `Full`, the old manifest is valid. After `Io`, either may be.
    pub fn store(&self, disk: &dyn Disk) -> Result<()> {
        let failed = |source| Error::io(PATH, "writing the manifest", source);
        match disk.remove(NEXT_PATH) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                return Err(failed(error));
            }
            _ => {}
        }
        let file = disk.create(NEXT_PATH).map_err(failed)?;
        let positions = (0..).step_by(SYNCED_BYTES_MAX);
        for (part, position) in self.encode().chunks(SYNCED_BYTES_MAX).zip(positions) {
            file.write_at(part, position).map_err(failed)?;
            file.sync().map_err(failed)?;
        }
        disk.rename(NEXT_PATH, PATH).map_err(failed)?;
        // The rename has happened, so the error must not be `Full`, which means that nothing was
        // changed.
        disk.sync_dir("").map_err(|source| Error { kind: Kind::Io, ..failed(source) })
    }

    /// Encodes the manifest.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = MAGIC.to_vec();
        let count = |len: usize| u32::try_from(len).expect("fewer than 2^32 files and shards");
        out.extend_from_slice(&self.features.version().to_le_bytes());
        if self.features.version() == VERSION_WITH_FLAGS {
            out.extend_from_slice(&self.features.flags().to_le_bytes());
        }
        out.extend_from_slice(&self.floor.to_le_bytes());
        out.extend_from_slice(&self.directory_id.to_le_bytes());
        let (lsn, time) = (self.lsn.0, self.newest_time.0);
        for field in [self.floor_lsn.0, lsn, time, self.last_checkpoint] {
            out.extend_from_slice(&field.to_le_bytes());
        }
        out.extend_from_slice(&count(self.shards.len()).to_le_bytes());
        out.extend_from_slice(&count(self.files.len()).to_le_bytes());
        put_block(&mut out, self.heads);
        for shard in &self.shards {
            out.extend_from_slice(&shard.lsn.0.to_le_bytes());
            put_block(&mut out, shard.image);
        }
        for (no, indexed) in &self.files {
            out.extend_from_slice(&no.to_le_bytes());
            for field in [indexed.first_lsn.0, indexed.last_lsn.0, indexed.len] {
                out.extend_from_slice(&field.to_le_bytes());
            }
        }
        out.extend_from_slice(&self.last_segment.to_le_bytes());
        out.extend_from_slice(&count(self.segments.len()).to_le_bytes());
        for segment in &self.segments {
            let Segment { no, level, files: [first, last], streams: [low, high], len } = segment;
            for field in [no, level, first, last] {
                out.extend_from_slice(&field.to_le_bytes());
            }
            for field in [low.0, high.0, *len] {
                out.extend_from_slice(&field.to_le_bytes());
            }
        }
        let Deletions { oldest, in_store } = &self.deletions;
        out.extend_from_slice(&oldest.map_or(0, |time| time.0.max(1)).to_le_bytes());
        out.extend_from_slice(&count(in_store.len()).to_le_bytes());
        for field in in_store.iter().flat_map(|purge| [purge.oldest.0, purge.epoch]) {
            out.extend_from_slice(&field.to_le_bytes());
        }
        codec::put_crc(&mut out);
        out
    }

    /// Decodes a manifest.
    ///
    /// # Errors
    /// `Corrupt` if it is damaged, `Format` for another version.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        let damaged = || Error::corrupt(PATH, 0, "the manifest is damaged");
        let mut cursor = Cursor::new(bytes);
        if cursor.array() != Some(MAGIC) {
            return Err(damaged());
        }
        let version = cursor.u32().ok_or_else(damaged)?;
        if !(VERSION_WITHOUT_SEGMENTS..=VERSION_MAX).contains(&version) {
            let detail =
                format!("manifest version {version}, this program supports up to {VERSION_MAX}");
            return Err(Error::format(PATH, detail));
        }
        let intact = codec::check_crc(bytes).ok_or_else(damaged)?;
        let mut cursor = Cursor::new(intact);
        cursor.take(12).ok_or_else(damaged)?;
        let features = if version == VERSION_WITH_FLAGS {
            let flags = cursor.u32().ok_or_else(damaged)?;
            let unknown = || format!("manifest features {flags:#b}, which need a newer program");
            Features::of_flags(flags).ok_or_else(|| Error::format(PATH, unknown()))?
        } else {
            Features::of_version(version)
        };
        Self::decode_fields(cursor, version, features).ok_or_else(damaged)
    }

    fn decode_fields(mut cursor: Cursor<'_>, version: u32, features: Features) -> Option<Self> {
        let floor = cursor.u32()?;
        let directory_id = cursor.u128()?;
        let floor_lsn = Lsn(cursor.u64()?);
        let lsn = Lsn(cursor.u64()?);
        let newest_time = NodeTime(cursor.u64()?);
        let last_checkpoint = cursor.u64()?;
        let shard_count = cursor.u32()?;
        let file_count = cursor.u32()?;
        let heads = block(&mut cursor)?;
        let mut shards = Vec::with_capacity(SHARD_COUNT);
        for _ in 0..shard_count {
            let lsn = Lsn(cursor.u64()?);
            shards.push(ShardRef { lsn, image: block(&mut cursor)? });
        }
        let mut files = Vec::new();
        for _ in 0..file_count {
            let no = cursor.u32()?;
            let first_lsn = Lsn(cursor.u64()?);
            let last_lsn = Lsn(cursor.u64()?);
            files.push((no, IndexedFile { first_lsn, last_lsn, len: cursor.u64()? }));
        }
        let (last_segment, segments) = match version {
            VERSION_WITHOUT_SEGMENTS => (0, Vec::new()),
            _ => (cursor.u32()?, segments(&mut cursor)?),
        };
        let deletions = match version {
            VERSION_WITH_DELETIONS.. => deletions(&mut cursor)?,
            // Any entry before the checkpoint may have been one.
            _ => Deletions { oldest: known(newest_time), in_store: Vec::new() },
        };
        let rising = files.windows(2).all(|pair| pair[0].0 < pair[1].0)
            && segments.windows(2).all(|pair| pair[0].no < pair[1].no)
            && segments.last().is_none_or(|segment| segment.no <= last_segment);
        let below = files.last().is_none_or(|(no, _)| *no < floor);
        let sane = cursor.is_at_end() && shards.len() == SHARD_COUNT && rising && below;
        let manifest = Self {
            version,
            features,
            directory_id,
            lsn,
            newest_time,
            last_checkpoint,
            floor,
            floor_lsn,
            heads,
            shards,
            files,
            last_segment,
            segments,
            deletions,
        };
        // Startup removes checkpoint files that are newer than the newest one in the manifest.
        let named = manifest.blocks().all(|block| block.file <= last_checkpoint);
        (sane && named).then_some(manifest)
    }
}

fn segments(cursor: &mut Cursor<'_>) -> Option<Vec<Segment>> {
    let count = cursor.u32()?;
    let mut segments = Vec::new();
    for _ in 0..count {
        let (no, level) = (cursor.u32()?, cursor.u32()?);
        let files = [cursor.u32()?, cursor.u32()?];
        let streams = [StreamId(cursor.u64()?), StreamId(cursor.u64()?)];
        segments.push(Segment { no, level, files, streams, len: cursor.u64()? });
    }
    Some(segments)
}

fn deletions(cursor: &mut Cursor<'_>) -> Option<Deletions> {
    let (oldest, mut in_store) = (known(NodeTime(cursor.u64()?)), Vec::new());
    for _ in 0..cursor.u32()? {
        in_store.push(StoredPurge { oldest: NodeTime(cursor.u64()?), epoch: cursor.u64()? });
    }
    Some(Deletions { oldest, in_store })
}

fn known(time: NodeTime) -> Option<NodeTime> {
    (time.0 > 0).then_some(time)
}

fn put_block(out: &mut Vec<u8>, block: Option<BlockRef>) {
    let block = block.unwrap_or(BlockRef { file: 0, position: 0, len: 0, crc: 0 });
    for field in [block.file, block.position, block.len] {
        out.extend_from_slice(&field.to_le_bytes());
    }
    out.extend_from_slice(&block.crc.to_le_bytes());
}

/// The outer option is `None` if the bytes are malformed, the inner one if there is no block.
#[expect(clippy::option_option, reason = "malformed and absent are different results")]
fn block(cursor: &mut Cursor<'_>) -> Option<Option<BlockRef>> {
    let (file, position, len) = (cursor.u64()?, cursor.u64()?, cursor.u64()?);
    let block = BlockRef { file, position, len, crc: cursor.u32()? };
    Some((file > 0).then_some(block))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::MemDisk;
    use crate::error::Kind;

    fn example() -> Manifest {
        let mut manifest = Manifest::new(42);
        let block = |file| BlockRef { file, position: 40, len: 7, crc: 9 };
        manifest.lsn = Lsn(100);
        manifest.last_checkpoint = 3;
        manifest.floor = 5;
        manifest.heads = Some(block(3));
        manifest.shards[7] = ShardRef { lsn: Lsn(90), image: Some(block(2)) };
        let indexed = IndexedFile { first_lsn: Lsn(1), last_lsn: Lsn(50), len: 4_096 };
        manifest.files = vec![(2, indexed), (4, indexed)];
        let (files, streams) = ([1, 3], [StreamId(7), StreamId(9)]);
        manifest.segments = vec![Segment { no: 2, level: 1, files, streams, len: 8_192 }];
        manifest.last_segment = 2;
        manifest
    }

    #[test]
    fn a_manifest_round_trips() {
        let disk = MemDisk::new();
        assert_eq!(Manifest::load(&disk).unwrap(), None);
        Manifest::new(1).store(&disk).unwrap();
        example().store(&disk).unwrap();
        assert_eq!(Manifest::load(&disk).unwrap(), Some(example()));
    }

    #[test]
    fn every_flipped_bit_of_a_manifest_is_detected() {
        let good = example().encode();
        for bit in 0..good.len() * 8 {
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            let kind = Manifest::decode(&bad).unwrap_err().kind;
            assert!(matches!(kind, Kind::Corrupt | Kind::Format), "bit {bit}");
        }
    }

    #[test]
    fn a_manifest_with_inconsistent_file_numbers_is_corrupt() {
        let changes: [fn(&mut Manifest); 3] = [
            |manifest| manifest.last_checkpoint = 0,
            |manifest| manifest.last_segment = 0,
            |manifest| manifest.floor = 0,
        ];
        for change in changes {
            let mut bad = example();
            change(&mut bad);
            assert_eq!(Manifest::decode(&bad.encode()).unwrap_err().kind, Kind::Corrupt);
        }
    }

    #[test]
    fn each_set_of_features_is_written_in_the_oldest_version_that_has_it() {
        for (flags, version) in [(0, 7), (1, 8), (2, 9), (3, 9), (6, 9), (8, 9), (15, 9)] {
            let features = Features::of_flags(flags).unwrap();
            let read = Manifest::decode(&Manifest { features, ..example() }.encode()).unwrap();
            assert_eq!(read, Manifest { version, features, ..example() });
        }
    }

    #[test]
    fn an_unknown_feature_is_a_format_error() {
        let mut bytes = Manifest { features: Features::POOLS, ..example() }.encode();
        bytes[12] |= 64;
        bytes.truncate(bytes.len() - 4);
        codec::put_crc(&mut bytes);
        assert_eq!(Manifest::decode(&bytes).unwrap_err().kind, Kind::Format);
    }

    #[test]
    fn a_newer_version_is_a_format_error() {
        let mut bytes = example().encode();
        bytes[8] = VERSION_MAX.to_le_bytes()[0] + 1;
        assert_eq!(Manifest::decode(&bytes).unwrap_err().kind, Kind::Format);
    }
}
