//! Makes a data directory of a manifest version. Its stored files stay in the store, and the frames
//! of its tail become local log files. These get new numbers, since nothing stored refers to them.

use bytes::Bytes;
use headwater_core::ids::{Lsn, WallTime};
use headwater_core::lifetime::rfc3339;
use headwater_format::disk::Disk;
use headwater_format::error::{Error, Kind, Result};
use headwater_format::frame::{self, Frame};
use headwater_format::log_file::{self, FileNo};
use headwater_format::names::DIRS;

use crate::client::Client;
use crate::disk::TieredDisk;
use crate::full_body::FullBody;
use crate::layout::{Batch, Body, FileName, Heartbeat, History, Slot, TailLog};
use crate::start_repair::StartRepair;
use crate::{local, parallel};

/// A log file is written when it has this many bytes.
const FILE_BYTES: usize = 16 << 20;

/// Writes frames into log files without footers, which recovery adds.
pub(crate) struct Restore<'a> {
    client: &'a Client,
    disk: &'a dyn Disk,
    body: &'a Body,
    /// Replaces lost slots during a failover.
    pub(crate) repair: Option<&'a StartRepair>,
    until: Option<Until>,
    next_no: FileNo,
    /// The content of the next file.
    frames: Vec<u8>,
    /// The last of these frames.
    last: Option<Frame>,
    pub(crate) last_lsn: Lsn,
    /// The time of the last complete batch.
    pub(crate) complete_until: WallTime,
    pub(crate) stop: Option<Stop>,
}

/// Frames after `time` are left out, unless the state of the body needs them.
#[derive(Clone, Copy)]
pub(crate) struct Until {
    pub(crate) time: WallTime,
    pub(crate) history: History,
}

/// Where frames were left out because of their time.
#[derive(Clone, Copy)]
pub(crate) enum Stop {
    AtFrame,
    /// Inside a batch that is valid only as a whole: the time before it, and that of its end.
    InAtomicBatch {
        before: WallTime,
        last: WallTime,
    },
}

impl<'a> Restore<'a> {
    /// Replaces the data directory on `disk` by `full`.
    pub(crate) fn begin(
        client: &'a Client,
        disk: &'a TieredDisk,
        full: &'a FullBody,
        until: Option<Until>,
    ) -> Result<Self> {
        for dir in DIRS {
            local::clear(&*disk.local, dir)
                .map_err(|e| Error::io(dir, "clearing a directory", e))?;
        }
        full.manifest().store(disk)?;
        let body = &full.body;
        let mut next_no = body.manifest.floor;
        for file in full.files() {
            disk.inventory.lock().inherit(file.clone());
            if let FileName::Log(_, no) = file.name {
                next_no = next_no.max(no + 1);
            }
        }
        let (repair, frames, last, complete_until, stop) = Default::default();
        let last_lsn = body.last_lsn;
        Ok(Self {
            client,
            disk,
            body,
            repair,
            until,
            next_no,
            frames,
            last,
            last_lsn,
            complete_until,
            stop,
        })
    }

    /// Adds the complete batches of `log`, if it has an end.
    pub(crate) fn add_log(&mut self, log: TailLog) -> Result<()> {
        let (client, repair, mut frames) = (self.client, self.repair, Vec::new());
        let threads = client.settings().concurrency;
        let download = |key: &String| {
            let decode = |object: Bytes| match Slot::decode(key, &object)? {
                Slot::Frames { bytes, ends_batch, batch } => {
                    Ok((object.slice_ref(bytes), ends_batch, batch))
                }
                Slot::Seal { .. } => {
                    Err(Error::corrupt(key, 0, "the log has frames after this seal"))
                }
            };
            repair.map_or_else(|| client.require(key, None, decode), |it| it.require(key, decode))
        };
        let mut slots = log.first..log.end.unwrap_or(log.first);
        while !slots.is_empty() && self.stop.is_none() {
            let keys: Vec<_> = slots.by_ref().take(threads).map(|it| log.name.key(it)).collect();
            // Damage counts only when it is reached.
            let downloads = parallel::map(&keys, threads, |key| match download(key) {
                Err(error) if error.kind != Kind::Corrupt => Err(error),
                slot => Ok(slot),
            })?;
            for (key, slot) in keys.iter().zip(downloads) {
                let (bytes, ends_batch, batch) = match slot {
                    Ok(slot) if self.stop.is_none() => slot,
                    Err(damage) if self.stop.is_none() => return self.stop_before(damage),
                    _ => break,
                };
                frames.extend_from_slice(&bytes);
                if ends_batch {
                    self.add_batch(key, &frames, batch)?;
                    frames.clear();
                }
            }
        }
        self.seal()
    }

    /// Ends the log before a lost slot, if the wanted time is before it too.
    fn stop_before(&mut self, mut damage: Error) -> Result<()> {
        if self.until.is_some_and(|until| until.time <= self.complete_until) {
            self.stop = Some(Stop::AtFrame);
            return self.seal();
        }
        if self.complete_until > WallTime(0) {
            let time = rfc3339(self.complete_until);
            damage.detail =
                format!("{}; `restore --at {time}` gets the state before", damage.detail);
        }
        Err(damage)
    }

    /// Checks that the groups were restored that the store had at `heartbeat`. Nothing else shows
    /// that the last slots of a log are lost.
    pub(crate) fn require(&self, heartbeat: Option<Heartbeat>) -> Result<()> {
        let (Lsn(last), stored) = (self.last_lsn, heartbeat.map_or(0, |it| it.lag.stored.0));
        if last < stored {
            let detail = format!(
                "slots are missing: the log ends at lsn {last}, not {stored}; to accept that loss, \
                 stop all servers and delete the objects below {}",
                Heartbeat::PREFIX
            );
            return Err(Error::corrupt("", 0, detail));
        }
        Ok(())
    }

    /// `key` is that of the last slot of the batch.
    fn add_batch(&mut self, key: &str, mut frames: &[u8], batch: Option<Batch>) -> Result<()> {
        let mut began = None;
        while !frames.is_empty() {
            let damaged = |_| Error::corrupt(key, 0, "a frame in the store is damaged");
            let frame = frame::parse_any(frames).map_err(damaged)?;
            let (bytes, first) = (&frames[..frame.len], frame.header.first_lsn);
            frames = &frames[frame.len..];
            let time = batch.map_or(WallTime(0), |batch| batch.wall_at(frame.header.time));
            let earlier = began;
            began.get_or_insert(time);
            // In format 1, the first batch of a replica may begin in the last stored log file.
            if first <= self.body.last_lsn {
                continue;
            }
            if first != self.last_lsn.next() {
                let detail = format!("lsn {} follows lsn {}", first.0, self.last_lsn.0);
                return Err(Error::corrupt(key, 0, detail));
            }
            if let Some(Until { time: until, history }) = self.until
                && time > until
                && first > history.state_lsn
            {
                // Without a batch before this one, the state of the body may be inside it.
                let is_first = self.complete_until == WallTime(0);
                let atomic = earlier
                    .or(is_first.then_some(history.state_at))
                    .zip(batch.filter(|batch| batch.is_atomic));
                self.stop = Some(atomic.map_or(Stop::AtFrame, |(began, batch)| {
                    let before = WallTime(began.0.saturating_sub(1));
                    Stop::InAtomicBatch { before, last: batch.wall }
                }));
                return Ok(());
            }
            if self.frames.len() >= FILE_BYTES {
                self.write_file(frame.header.log_id)?;
            }
            self.frames.extend_from_slice(bytes);
            self.last_lsn = Lsn(self.last_lsn.0 + u64::from(frame.header.groups));
            self.last = Some(frame);
        }
        self.complete_until = batch.map_or(self.complete_until, |batch| batch.wall);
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
