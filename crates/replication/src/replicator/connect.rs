//! Claims the store for a replica. A directory may continue a replica only if it descends from the
//! replica's newest state, and no other server writes to it. So a server on an empty, outdated or
//! copied disk never overwrites one.

use std::sync::Arc;
use std::time::Duration;

use headwater_core::ids::Lsn;
use headwater_format::disk::Disk;
use headwater_format::error::{Error, Kind, Result};

use crate::claim::{self, Claim};
use crate::client::Client;
use crate::clock::millis;
use crate::disk::TieredDisk;
use crate::full_body::NamedList;
use crate::layout::{Heartbeat, Mode, StoredFile, Version};
use crate::position::Position;
use crate::settings::Node;
use crate::{parallel, tail, versions};

/// A writer counts as ended when it has missed this many heartbeats.
const MISSED_HEARTBEATS: u32 = 4;

/// How long a start waits for the next heartbeat of a writer that seems to be alive.
const START_WAIT_MAX: Duration = Duration::from_secs(3);

/// The steps before the claim.
pub(super) struct Connector {
    client: Arc<Client>,
    node: Node,
    /// The last writer of the store while it may be alive, and since when it has written nothing.
    watched: Option<(Writer, Duration)>,
}

/// The newest version and its heartbeat.
#[derive(Clone, PartialEq, Eq)]
struct Writer {
    version: Version,
    heartbeat: Option<Heartbeat>,
}

impl Connector {
    pub(super) fn new(client: Arc<Client>, node: Node) -> Self {
        Self { client, node, watched: None }
    }

    /// Finds the usual mistakes early, so that they can stop the start.
    ///
    /// # Errors
    /// `Format` if the directory may not continue the replica. A store that is away is no error.
    pub(super) fn check(&mut self, local: &dyn Disk) -> Result<()> {
        // Clients wait for this start, and the claim repeats the check.
        let (client, position) = (self.client.impatient(), Position::load(local)?);
        if !client.answers(&Version::key(0)) {
            return Ok(());
        }
        let until = client.now() + START_WAIT_MAX;
        let mut check = || {
            while let Some(writer) = self.read_writer(&client, &position)? {
                // A writer that has just started has no heartbeat yet.
                let is_recent = writer.heartbeat.is_none_or(|it| {
                    client.clock().wall_time().0
                        < it.wall.0 + it.interval_ms + millis(START_WAIT_MAX)
                });
                if self.has_ended(&position, &writer)? || !is_recent || client.now() >= until {
                    break;
                }
                client.clock().sleep(client.settings().poll_interval());
            }
            Ok(())
        };
        check().or_else(|error: Error| if error.kind == Kind::Format { Err(error) } else { Ok(()) })
    }

    /// Claims the store, and records which files it has already. Also returns the segment lists
    /// that have only such files. `None` while the last writer may be alive. The local log ended at
    /// `recovered` when it was opened.
    pub(super) fn claim(
        &mut self,
        disk: &TieredDisk,
        recovered: Lsn,
    ) -> Result<Option<(Arc<Claim>, Vec<NamedList>)>> {
        let mut position = Position::end_run(&*disk.local, recovered)?;
        // While the store is away, no writer can show that it is alive.
        let writer =
            self.read_writer(&self.client, &position).inspect_err(|_| self.watched = None)?;
        if let Some(writer) = &writer
            && !self.has_ended(&position, writer)?
        {
            return Ok(None);
        }
        let (client, node) = (&self.client, &self.node);
        let newest = writer.as_ref().map(|writer| &writer.version);
        let heartbeat = writer.as_ref().and_then(|writer| writer.heartbeat);
        let mut version = claim::after(client, newest, heartbeat, node, Mode::Replica);
        let known = position.store.as_ref().filter(|known| known.url == node.store_url);
        if let (None, Some(known)) = (&writer, known) {
            tracing::error!("the object store has lost the replica; uploading it again");
            // Other objects may be left, so their store id stays, and their names are not reused.
            let (number, store_id, epoch) = (position.next_number(), known.id, known.epoch + 1);
            version = Version { number, store_id, epoch, ..version };
        }
        // The files of a lost body or list are uploaded again.
        let body = versions::unless_unreadable(versions::body(client, &version))?;
        let references = body.as_ref().map_or(&[][..], |body| &body.lists);
        let lists = parallel::map(references, client.settings().concurrency, |list| {
            versions::unless_unreadable(NamedList::read(client, list))
        })?;
        let mut lists: Vec<_> = lists.into_iter().flatten().collect();
        position.advance(node, &version);
        position.save(&*disk.local)?;
        // If the claim is lost, the next attempt finds out to whom.
        let key = Version::key(version.number);
        let lost = || Error::unavailable(&key, "another request has written this version");
        let claim = Claim::make(client, node, newest, version)?.ok_or_else(lost)?;
        if let Some(body) = body {
            let directory_id = body.manifest.directory_id;
            reuse_files(disk, directory_id, &body.files);
            lists.retain(|list| reuse_files(disk, directory_id, &list.content.files));
        }
        Ok(Some((claim, lists)))
    }

    /// Reads the last writer, and checks that the directory has everything that it has stored.
    fn read_writer(&self, client: &Client, position: &Position) -> Result<Option<Writer>> {
        let is_known = position.store_url() == Some(&self.node.store_url);
        let own_key = Version::key(position.next_number().saturating_sub(1));
        let newest =
            match if is_known { versions::newest_remaining } else { versions::newest }(client) {
                Err(damage)
                    if is_known && damage.kind == Kind::Corrupt && damage.at.path == own_key =>
                {
                    None
                }
                newest => newest?,
            };
        let Some(version) = newest else { return Ok(None) };
        let heartbeat = versions::heartbeat(client, version.epoch)?;
        let mut stored = heartbeat.map_or(Lsn::ZERO, |it| it.lag.stored);
        if version.mode == Mode::Replica && position.descends_from(&version, stored) {
            let last = version.tail.last().map(|log| tail::last_batch(client, *log)).transpose();
            let last = versions::unless_unreadable(last)?.flatten().flatten();
            stored = stored.max(last.map_or(Lsn::ZERO, |batch| batch.last_lsn));
        }
        if version.mode == Mode::Durable || !position.descends_from(&version, stored) {
            return Err(Error::format(
                "",
                "the object store has data that this data directory does not continue: get it with \
                 `headwater restore`, or replicate to another prefix",
            ));
        }
        Ok(Some(Writer { version, heartbeat }))
    }

    /// Whether `writer` is known to have ended.
    ///
    /// # Errors
    /// `Format` if it has written since the last call.
    fn has_ended(&mut self, position: &Position, writer: &Writer) -> Result<bool> {
        let (url, now) = (&writer.version.url, self.client.now());
        // This process has the lock of the directory, so a server that ran in it has ended.
        if position.was_written_at(&self.node) || writer.version.owner == self.node.id {
            return Ok(true);
        }
        let Some((watched, since)) = &self.watched else {
            let has_stopped = writer.heartbeat.is_some_and(|heartbeat| heartbeat.has_stopped);
            if !has_stopped {
                tracing::info!(url, "checking that the last server of the replica has ended");
                self.watched = Some((writer.clone(), now));
            }
            return Ok(has_stopped);
        };
        if watched != writer {
            let detail = format!(
                "the server at {url} is replicating to this store: stop it first, or replicate to \
                 another prefix"
            );
            return Err(Error::format("", detail));
        }
        let usual = self.client.settings().heartbeat_interval();
        let interval = writer.heartbeat.map_or(usual, |heartbeat| heartbeat.interval());
        Ok(now >= *since + interval * MISSED_HEARTBEATS)
    }
}

/// Inherits those of the `files` of directory `id` that `disk` has. Returns whether these were all.
fn reuse_files(disk: &TieredDisk, id: u128, files: &[StoredFile]) -> bool {
    let mut has_all = true;
    for file in files {
        let mut inventory = disk.inventory.lock();
        // A restored directory has a new id, which is in the headers of its files.
        let local = inventory.file_set.as_ref().filter(|set| set.manifest.directory_id == id);
        if local.is_some_and(|set| set.contains(file.name)) {
            inventory.inherit(file.clone());
        } else {
            has_all = false;
        }
    }
    has_all
}
