//! Reads single streams of a backup, an object store, or a data directory that no server uses. It
//! loads their shards from a read-only disk.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;

use headwater_core::ids::{BucketId, ShardNo, StreamName};
use headwater_core::limits::Limit;
use headwater_core::state::{ProducerState, Snapshot, Stream};
use headwater_core::stream::read::StreamMetadata;
use headwater_core::wire::incarnation::IncarnationText;
use headwater_datadir::{Backup, Mismatch, View};
use headwater_engine::StoredShards;
use headwater_storage::{Disk, Error, OsDisk, Reader, is_data_directory};

use super::{OpenStore, Source};

/// How much of a snapshot is read at a time, in bytes.
const PIECE_BYTES: usize = 1 << 20;

/// The streams of a backup, store or data directory.
pub struct Archive {
    shards: StoredShards,
    store: Option<OpenStore>,
}

/// What a bucket has besides its streams.
pub struct BucketSettings {
    /// The retention rule of new streams.
    pub default_rule: Option<String>,
    /// The limits for which it has a value, as the body of `PUT /-/limits/{bucket}`.
    pub limits: serde_json::Map<String, serde_json::Value>,
    /// The ids of its subscriptions.
    pub subscriptions: Vec<String>,
}

/// The messages of a stream.
pub struct Messages<'a> {
    archive: &'a Archive,
    reader: Reader,
    /// Where the next message begins, and the bytes of it that were read so far.
    begin: u64,
    begun: Vec<u8>,
    ready: VecDeque<(u64, Vec<u8>)>,
}

impl Archive {
    /// Opens a backup, a store or a data directory for the stream called `name`, or for all streams
    /// of a bucket: `demo/hello`, `demo`, or `/a/b` for a stream in no bucket. Returns these.
    ///
    /// # Errors
    ///
    /// `Locked` while a server uses it or a backup is written to it. `Corrupt` if the log, or the
    /// checkpoint of these streams, is damaged. `Io`, `Unavailable`.
    pub fn open(source: &Source, name: &str) -> Result<(Self, Vec<StreamMetadata>), Error> {
        let (disk, store) = match source {
            Source::Directory(dir) => (disk_of_directory(dir)?, None),
            Source::Store(address) => {
                let store = OpenStore::open(address)?;
                (store.view.disk(), Some(store))
            }
        };
        let mut loaded = load(&disk, name);
        if let Some(store) = &store {
            loaded = store.checked(loaded);
            // Unlike recovery, a stream needs only small ranges of the files.
            store.view.limit_read_ahead(|_| false);
        }
        let (shards, streams) = loaded?;
        Ok((Self { shards, store }, streams))
    }

    /// The `Stream-Incarnation` that the stream had on its server.
    pub fn incarnation(&self, stream: &StreamMetadata) -> String {
        IncarnationText { salt: self.shards.salt(), incarnation: stream.incarnation() }.to_string()
    }

    /// The settings of the streams' bucket, if it exists. The base namespace has the empty name.
    pub fn bucket(&self, name: &str) -> Option<BucketSettings> {
        let id = if name.is_empty() { BucketId::base() } else { BucketId::parse(name).ok()? };
        let bucket = self.shards.state(id.shard()).bucket(&id).ok()?;
        let value = |it: Limit| Some((it.name().to_owned(), bucket.limits().get(it)?.into()));
        Some(BucketSettings {
            default_rule: bucket.default_rule.non_empty().map(|rule| rule.to_string()),
            limits: Limit::ALL.into_iter().filter_map(value).collect(),
            subscriptions: bucket.subscription_ids_from("").map(str::to_owned).collect(),
        })
    }

    /// The producers that a stream remembers, with their ids.
    pub fn producers(
        &self,
        stream: &StreamMetadata,
    ) -> impl Iterator<Item = (&str, &ProducerState)> {
        let found = self.shards.state(stream.id.shard()).stream(stream.id);
        found.into_iter().flat_map(|stream| stream.producers("", ""))
    }

    /// All retained messages of a stream.
    pub fn messages(&self, stream: &StreamMetadata) -> Messages<'_> {
        Messages {
            archive: self,
            reader: self.shards.messages(stream),
            begin: stream.retained.0,
            begun: Vec::new(),
            ready: VecDeque::new(),
        }
    }

    /// The body of a stream's snapshot.
    ///
    /// # Errors
    ///
    /// `Corrupt` if it is damaged or missing.
    pub fn snapshot(&self, snapshot: &Snapshot) -> Result<Vec<u8>, Error> {
        let reader = self.checked(self.shards.blobs().open(snapshot.blob))?;
        let mut body = Vec::new();
        while (body.len() as u64) < reader.len() {
            body.extend_from_slice(&self.checked(reader.read(body.len() as u64, PIECE_BYTES))?);
        }
        Ok(body)
    }

    /// Replaces the error of a read if its cause is the store and not damage.
    fn checked<T>(&self, read: Result<T, Error>) -> Result<T, Error> {
        match &self.store {
            Some(store) if read.is_err() => store.checked(read),
            _ => read,
        }
    }
}

fn disk_of_directory(dir: &Path) -> Result<Arc<dyn Disk>, Error> {
    let disk = OsDisk::open_to_read(dir)?;
    match Backup::load(&disk)? {
        Some(backup) => disk_of_backup(backup.view(Arc::new(disk))?),
        None if is_data_directory(&disk)? => Ok(Arc::new(disk)),
        None => Err(super::refused(dir, "this is neither a backup nor a data directory")),
    }
}

/// Fails if the backup has lost the end of its log.
pub(super) fn disk_of_backup(view: View) -> Result<Arc<dyn Disk>, Error> {
    match view.mismatches().iter().find(|mismatch| mismatch.is_tail) {
        Some(Mismatch { path, detail, .. }) => Err(Error::corrupt(path, 0, *detail)),
        None => Ok(Arc::new(view)),
    }
}

/// Loads the stream called `name`, or else all streams below that name. A single stream needs only
/// its own shard and that of its bucket.
fn load(disk: &Arc<dyn Disk>, name: &str) -> Result<(StoredShards, Vec<StreamMetadata>), Error> {
    let open = |is_chosen: &dyn Fn(ShardNo) -> bool| {
        StoredShards::open(Arc::clone(disk), super::engine_options(), is_chosen)
    };
    if let Some(name) = StreamName::from_stored(name) {
        let needed = [name.shard(), name.bucket().shard()];
        let shards = open(&|shard| needed.contains(&shard))?;
        let found = shards.state(name.shard()).find(&name);
        // Outside of buckets, the name of one stream may be the prefix of others.
        if found.is_some() || !name.bucket().is_base() {
            let streams = metadata_of(found.into_iter());
            return Ok((shards, streams));
        }
    }
    let shards = open(&|_| true)?;
    let all = ShardNo::all().flat_map(|shard| shards.state(shard).streams_unsorted());
    let is_below = |key: &str| key.strip_prefix(name).is_some_and(|rest| rest.starts_with('/'));
    let streams = metadata_of(all.filter(|stream| is_below(stream.name.key())));
    Ok((shards, streams))
}

/// The metadata of those `streams` that a client can read, by name. Expired ones are included.
fn metadata_of<'a>(streams: impl Iterator<Item = &'a Stream>) -> Vec<StreamMetadata> {
    let readable = streams.filter(|it| !it.is_soft_deleted() && !it.name.is_internal());
    let mut metadata: Vec<_> = readable.map(Stream::metadata).collect();
    metadata.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    metadata
}

impl Messages<'_> {
    /// The next message and its offset.
    ///
    /// # Errors
    ///
    /// `Corrupt` if data is damaged, `Io`.
    #[expect(clippy::should_implement_trait, reason = "it returns a Result of an Option")]
    pub fn next(&mut self) -> Result<Option<(u64, Vec<u8>)>, Error> {
        while self.ready.is_empty() {
            let Some(chunk) = self.archive.checked(self.reader.next())? else { return Ok(None) };
            let mut at = 0;
            for end in chunk.ends.iter().map(|end| *end as usize) {
                self.begun.extend_from_slice(&chunk.bytes[at..end]);
                self.ready.push_back((self.begin, std::mem::take(&mut self.begun)));
                (at, self.begin) = (end, chunk.offset.0 + end as u64);
            }
            self.begun.extend_from_slice(&chunk.bytes[at..]);
        }
        Ok(self.ready.pop_front())
    }
}
