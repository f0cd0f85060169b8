//! Makes a data directory of a manifest version. Its stored files stay in the store, and the frames
//! of its tail become local log files. These get new numbers, since nothing stored refers to them.

use std::io;

use headwater_core::ids::Lsn;
use headwater_format::disk::Disk;
use headwater_format::error::{Error, Result};
use headwater_format::frame::{self, Frame};
use headwater_format::log_file::{self, FileNo};
use headwater_format::names::DIRS;

use crate::client::Client;
use crate::disk::TieredDisk;
use crate::layout::{Body, FileName, Slot, TailLog};
use crate::parallel;

/// A log file is written when it has this many bytes.
const FILE_BYTES: usize = 16 << 20;

/// Replaces the data directory on `disk` by `body` and the logs of `tail` that have an end. Returns
/// the last group.
pub(crate) fn restore(
    client: &Client,
    disk: &TieredDisk,
    body: &Body,
    tail: &[TailLog],
) -> Result<Lsn> {
    for dir in DIRS {
        clear(&*disk.local, dir).map_err(|e| Error::io(dir, "clearing a directory", e))?;
    }
    body.manifest.store(disk)?;
    let mut next_no = body.manifest.floor;
    for file in &body.files {
        disk.inventory.lock().add_stored(*file);
        if let FileName::Log(_, no) = file.name {
            next_no = next_no.max(no + 1);
        }
    }
    let mut files =
        LogFiles { disk, body, next_no, frames: Vec::new(), last: None, last_lsn: body.last_lsn };
    for log in tail {
        read_batches(client, *log, |key, batch| files.add_batch(key, batch))?;
        files.seal()?;
    }
    Ok(files.last_lsn)
}

fn clear(disk: &dyn Disk, dir: &str) -> io::Result<()> {
    disk.create_dir(dir)?;
    disk.list(dir)?.iter().try_for_each(|name| disk.remove(&format!("{dir}/{name}")))
}

/// Calls `visit` with each complete batch of `log`, and the key of its last slot.
fn read_batches(
    client: &Client,
    log: TailLog,
    mut visit: impl FnMut(&str, &[u8]) -> Result<()>,
) -> Result<()> {
    let (threads, mut batch) = (client.settings().concurrency, Vec::new());
    let mut slots = log.first..log.end.unwrap_or(log.first);
    while !slots.is_empty() {
        let keys: Vec<_> = slots.by_ref().take(threads).map(|slot| log.name.key(slot)).collect();
        let objects = parallel::map(&keys, threads, |key| client.require(key, None))?;
        for (key, object) in keys.iter().zip(objects) {
            let Slot::Frames { bytes, ends_batch } = Slot::decode(key, &object)? else {
                return Err(Error::corrupt(key, 0, "the log has frames after this seal"));
            };
            batch.extend_from_slice(bytes);
            if ends_batch {
                visit(key, &batch)?;
                batch.clear();
            }
        }
    }
    Ok(())
}

/// Writes frames into log files without footers, which recovery adds.
struct LogFiles<'a> {
    disk: &'a dyn Disk,
    body: &'a Body,
    next_no: FileNo,
    /// The content of the next file.
    frames: Vec<u8>,
    /// The last of these frames.
    last: Option<Frame>,
    last_lsn: Lsn,
}

impl LogFiles<'_> {
    fn add_batch(&mut self, key: &str, mut batch: &[u8]) -> Result<()> {
        while !batch.is_empty() {
            let damaged = |_| Error::corrupt(key, 0, "a frame in the store is damaged");
            let frame = frame::parse_any(batch).map_err(damaged)?;
            let (bytes, first) = (&batch[..frame.len], frame.header.first_lsn);
            batch = &batch[frame.len..];
            // The first batch of a replica may begin in the last stored log file.
            if first <= self.body.last_lsn {
                continue;
            }
            if first != self.last_lsn.next() {
                let detail = format!("lsn {} follows lsn {}", first.0, self.last_lsn.0);
                return Err(Error::corrupt(key, 0, detail));
            }
            if self.frames.len() >= FILE_BYTES {
                self.write_file(frame.header.log_id)?;
            }
            self.frames.extend_from_slice(bytes);
            self.last_lsn = Lsn(self.last_lsn.0 + u64::from(frame.header.groups));
            self.last = Some(frame);
        }
        Ok(())
    }

    /// Ends the current log with a seal frame, if it has frames.
    fn seal(&mut self) -> Result<()> {
        let Some(Frame { header, crc, .. }) = self.last.take() else { return Ok(()) };
        let header = frame::Header {
            slot: header.slot + 1,
            prev_crc: crc,
            first_lsn: self.last_lsn.next(),
            groups: 0,
            body_len: 0,
            seal: true,
            ..header
        };
        let mut seal = [0; frame::HEADER_LEN];
        frame::finish(&mut seal, &header);
        self.frames.extend_from_slice(&seal);
        self.write_file(header.log_id)
    }

    fn write_file(&mut self, log_id: u128) -> Result<()> {
        let (no, directory_id) = (self.next_no, self.body.manifest.directory_id);
        let size = log_file::HEADER_BYTES + self.frames.len() as u64;
        let path = log_file::path(no);
        let written = self.disk.create(&path).and_then(|file| {
            file.write_at(&log_file::Header { no, log_id, directory_id, size }.encode(), 0)?;
            file.write_at(&self.frames, log_file::HEADER_BYTES)
        });
        self.next_no += 1;
        self.frames.clear();
        written.map_err(|e| Error::io(&path, "restoring the log", e))
    }
}
