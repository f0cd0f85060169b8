//! State of the disk: the cached and the durable content, and the changes between them.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use crate::{Rng, Trace, hash_of};

/// An unsynced change of a file.
#[derive(Debug, Clone)]
pub(super) enum FileOp {
    Write { at: usize, bytes: Box<[u8]> },
    Len(u64),
}

/// An unsynced change of a directory.
#[derive(Debug, Clone)]
pub(super) enum NameOp {
    Add { path: String, inode: u64 },
    AddDir { path: String },
    Rename { from: String, to: String, inode: u64 },
    Remove { path: String, inode: u64 },
}

#[derive(Debug, Clone, Default)]
pub(super) struct Inode {
    pub(super) cache: Vec<u8>,
    pub(super) durable: Vec<u8>,
    pub(super) pending: Vec<FileOp>,
    pub(super) open: u32,
}

/// Planned faults. Each occurs once.
#[derive(Debug, Clone, Default)]
pub struct Faults {
    /// Number of successful syncs before one fails.
    pub fail_sync_in: Option<u64>,
    /// Number of successful writes before one fails.
    pub fail_write_in: Option<u64>,
    /// Number of changes before the process is killed during one.
    pub die_in: Option<u64>,
    /// One chosen call fails, or all calls from it on.
    pub nth: Option<Nth>,
    /// Injected misbehaviour, which the oracle must detect.
    pub injected: Option<DiskFault>,
}

/// How a call fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    /// Any call returns an error and has no effect.
    Error,
    /// A read-only call returns an error. The process must continue.
    Read,
    /// A write stores only the first half.
    ShortWrite,
    /// A call that needs space fails with "no space left".
    NoSpace,
    /// The sync of a file or directory fails.
    Sync,
}

/// A failure at a chosen call.
#[derive(Debug, Clone, Copy)]
pub struct Nth {
    /// How it fails.
    pub failure: Failure,
    /// Number of matching calls that succeed first.
    pub after: u64,
    /// Whether all later matching calls fail, too.
    pub sticky: bool,
    /// Number of failed calls.
    pub hits: u64,
}

/// See [`super::FaultDisk::refuse`].
pub(super) struct Refusal {
    pub(super) after: u64,
    pub(super) count: u64,
    pub(super) kind: io::ErrorKind,
    pub(super) has_begun: bool,
}

/// Type of a call, to select failures.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Io {
    /// Reads bytes, lengths or names.
    Read,
    /// Changes names, without needing space.
    Name,
    /// Creates or extends a file.
    Grow,
    /// Writes. True if the file gets longer.
    Write(bool),
    Sync,
}

impl Failure {
    fn concerns(self, io: Io) -> bool {
        match self {
            Self::Error => true,
            Self::Read => io == Io::Read,
            Self::ShortWrite => matches!(io, Io::Write(_)),
            Self::NoSpace => matches!(io, Io::Grow | Io::Write(true)),
            Self::Sync => io == Io::Sync,
        }
    }

    fn error(self) -> io::Error {
        match self {
            Self::NoSpace => io::ErrorKind::StorageFull.into(),
            Self::Error | Self::Read | Self::ShortWrite | Self::Sync => io::Error::other(SIMULATED),
        }
    }
}

/// Error text of all chosen failures.
pub const SIMULATED: &str = "simulated failure";

impl Faults {
    /// Whether a planned fault has not occurred yet.
    pub fn is_waiting(&self) -> bool {
        self.fail_sync_in.or(self.fail_write_in).or(self.die_in).is_some()
    }
}

/// Misbehaviour of a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskFault {
    /// A file's sync does nothing.
    Sync,
    /// A directory's sync does nothing.
    SyncDir,
    /// A sync does not write the length.
    Length,
    /// One in this many writes never reaches the cache.
    DroppedWrite(u64),
    /// One in this many writes stores only the first half.
    ShortWrite(u64),
    /// One in this many reads has a flipped bit.
    BadRead(u64),
    /// One in this many writes goes to the next sector.
    Misdirected(u64),
    /// After a rename, the target keeps its old durable content, even after a sync.
    Rename,
    /// The sync of a segment does nothing.
    SegmentSync,
}

/// Size of an atomic write, in bytes.
const SECTOR: usize = 512;

/// The state of the disk, shared by all handles.
pub struct Medium {
    /// The planned faults.
    pub faults: Faults,
    /// The size of the disk in bytes.
    pub capacity: u64,
    /// The process was killed during a call.
    pub dead: bool,
    /// The sync or write of this run that failed.
    pub failed: Option<&'static str>,
    /// A chosen call of this run failed with "no space left".
    pub full: bool,
    /// Number of changes.
    pub changes: u64,
    /// States before each change, if they are recorded.
    pub(super) moments: Option<Vec<Medium>>,
    /// See [`super::FaultDisk::worst_case`].
    pub(super) is_worst_case: bool,
    pub(super) refusal: Option<Refusal>,
    pub(super) run: u64,
    pub(super) rng: Rng,
    pub(super) dirs: BTreeSet<String>,
    pub(super) names: BTreeMap<String, u64>,
    pub(super) durable_dirs: BTreeSet<String>,
    pub(super) durable_names: BTreeMap<String, u64>,
    pub(super) pending: Vec<NameOp>,
    pub(super) files: BTreeMap<u64, Inode>,
    next_inode: u64,
    trace: Trace,
}

impl Medium {
    pub(super) fn new(capacity: u64, rng: Rng, trace: Trace) -> Self {
        Self {
            faults: Faults::default(),
            capacity,
            dead: false,
            failed: None,
            full: false,
            changes: 0,
            moments: None,
            is_worst_case: false,
            refusal: None,
            run: 0,
            rng,
            dirs: BTreeSet::new(),
            names: BTreeMap::new(),
            durable_dirs: BTreeSet::new(),
            durable_names: BTreeMap::new(),
            pending: Vec::new(),
            files: BTreeMap::new(),
            next_inode: 0,
            trace,
        }
    }

    /// A copy without handles, faults and trace.
    pub(super) fn copy(&self) -> Self {
        let mut copy = Self {
            dirs: self.dirs.clone(),
            names: self.names.clone(),
            durable_dirs: self.durable_dirs.clone(),
            durable_names: self.durable_names.clone(),
            pending: self.pending.clone(),
            files: self.files.clone(),
            next_inode: self.next_inode,
            is_worst_case: self.is_worst_case,
            ..Self::new(self.capacity, self.rng.clone(), Trace::default())
        };
        copy.end_process();
        copy
    }

    /// Ends the process: closes its handles and cancels planned faults.
    pub(super) fn end_process(&mut self) {
        self.run += 1;
        self.dead = false;
        self.failed = None;
        self.full = false;
        self.faults = Faults { injected: self.faults.injected, ..Faults::default() };
        self.files.values_mut().for_each(|file| file.open = 0);
        self.drop_nameless();
    }

    /// Returns an error if this call is chosen to fail.
    pub(super) fn trip(&mut self, io: Io) -> io::Result<()> {
        let Some(nth) = &mut self.faults.nth else { return Ok(()) };
        if !nth.failure.concerns(io) || (nth.hits > 0 && !nth.sticky) {
            return Ok(());
        }
        if nth.after > 0 {
            nth.after -= 1;
            return Ok(());
        }
        nth.hits += 1;
        match nth.failure {
            Failure::NoSpace => self.full = true,
            Failure::Read => {}
            Failure::Error | Failure::ShortWrite | Failure::Sync => self.failed = Some(SIMULATED),
        }
        Err(nth.failure.error())
    }

    /// Counts a call that takes space or changes names. Returns an error if it is refused.
    pub(super) fn admit(&mut self) -> io::Result<()> {
        match &mut self.refusal {
            Some(refusal) if refusal.after > 0 => refusal.after -= 1,
            Some(refusal) if refusal.count > 0 => {
                refusal.count -= 1;
                refusal.has_begun = true;
                return Err(refusal.kind.into());
            }
            _ => {}
        }
        Ok(())
    }

    /// Records a change, and kills the process during it if planned.
    pub(super) fn step(&mut self, kind: &str, path: &str, numbers: &[u64]) -> io::Result<()> {
        if self.moments.is_some() {
            let now = self.copy();
            self.moments.get_or_insert_default().push(now);
        }
        self.changes += 1;
        self.trace.disk(kind, path, numbers);
        if count_down(&mut self.faults.die_in) {
            self.dead = true;
            return Err(io::Error::other("the process dies here"));
        }
        Ok(())
    }

    pub(super) fn require_dir(&self, dir: &str) -> io::Result<()> {
        let known = dir.is_empty() || self.dirs.contains(dir);
        if known { Ok(()) } else { Err(io::ErrorKind::NotFound.into()) }
    }

    pub(super) fn require_parent(&self, path: &str) -> io::Result<()> {
        self.require_dir(parent(path))
    }

    pub(super) fn new_inode(&mut self) -> u64 {
        self.next_inode += 1;
        self.files.insert(self.next_inode, Inode { open: 1, ..Inode::default() });
        self.next_inode
    }

    pub(super) fn file(&mut self, inode: u64) -> &mut Inode {
        self.files.get_mut(&inode).expect("an inode lives while it has a name or a handle")
    }

    pub(super) fn close(&mut self, inode: u64) {
        self.file(inode).open -= 1;
        self.drop_nameless();
    }

    /// Used bytes, of all files with a name or an open handle.
    pub fn used(&self) -> u64 {
        let named: BTreeSet<u64> = self.names.values().copied().collect();
        let taken =
            self.files.iter().filter(|(inode, file)| file.open > 0 || named.contains(inode));
        taken.map(|(_, file)| file.cache.len() as u64).sum()
    }

    pub(super) fn require_room(&mut self, inode: u64, len: u64) -> io::Result<()> {
        let old = self.file(inode).cache.len() as u64;
        if len > old && self.used() + (len - old) > self.capacity {
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }

    pub(super) fn read(&mut self, inode: u64, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.trip(Io::Read)?;
        let start = to_usize(position)?;
        let cache = &self.file(inode).cache;
        let start = start.min(cache.len());
        let len = buf.len().min(cache.len() - start);
        buf[..len].copy_from_slice(&cache[start..start + len]);
        if let Some(DiskFault::BadRead(n)) = self.faults.injected
            && len > 0
            && self.rng.one_in(n)
        {
            let at = self.rng.index(len);
            buf[at] ^= 1 << self.rng.below(8);
        }
        Ok(len)
    }

    pub(super) fn write(
        &mut self,
        inode: u64,
        path: &str,
        bytes: &[u8],
        position: u64,
    ) -> io::Result<()> {
        let end = position.checked_add(bytes.len() as u64).ok_or(io::ErrorKind::FileTooLarge)?;
        let mut at = to_usize(position)?;
        let done = self.step("write", path, &[position, bytes.len() as u64, hash_of(bytes)]);
        let done = done.and_then(|()| self.admit());
        let failed = count_down(&mut self.faults.fail_write_in);
        if failed {
            self.failed = Some("write failed");
        }
        let grows = end > self.file(inode).cache.len() as u64;
        if let Err(error) = self.trip(Io::Write(grows)) {
            if self.faults.nth.is_some_and(|nth| nth.failure == Failure::ShortWrite) {
                let part = bytes[..bytes.len() / 2].into();
                self.file(inode).change(FileOp::Write { at, bytes: part });
            }
            return Err(error);
        }
        let mut len = bytes.len();
        if done.is_err() && self.is_worst_case {
            len = self.rng.index(len + 1);
        } else if done.is_err() || failed {
            // The write to the cache stops at a sector boundary, or is complete.
            let whole = (at % SECTOR + self.rng.index(bytes.len() + 1)) / SECTOR * SECTOR;
            let part = whole.saturating_sub(at % SECTOR);
            len = if self.rng.one_in(4) { bytes.len() } else { part };
        }
        match self.faults.injected {
            Some(DiskFault::DroppedWrite(n)) if self.rng.one_in(n) => return done,
            Some(DiskFault::ShortWrite(n)) if self.rng.one_in(n) => len /= 2,
            Some(DiskFault::Misdirected(n)) if self.rng.one_in(n) => at += 512,
            _ => {}
        }
        self.require_room(inode, end)?;
        self.file(inode).change(FileOp::Write { at, bytes: bytes[..len].into() });
        if failed {
            return Err(io::Error::other("simulated write error"));
        }
        done
    }

    pub(super) fn sync(&mut self, inode: u64, path: &str) -> io::Result<()> {
        let done = self.step("sync", path, &[]);
        if done.is_err() && self.is_worst_case && self.rng.one_in(2) {
            self.file(inode).pending.retain(|op| matches!(op, FileOp::Len(_)));
        }
        done?;
        let tripped = self.trip(Io::Sync);
        if tripped.is_err() || count_down(&mut self.faults.fail_sync_in) {
            self.failed = Some("sync failed");
            let mut rng = self.rng.fork();
            self.file(inode).drop_dirty_bytes(&mut rng);
            return tripped.and(Err(io::Error::other("simulated sync failure")));
        }
        let injected = self.faults.injected;
        let of_segment =
            || self.names.iter().any(|(n, i)| *i == inode && n.starts_with("segment/"));
        if injected == Some(DiskFault::Sync)
            || (injected == Some(DiskFault::SegmentSync) && of_segment())
        {
            return Ok(());
        }
        let file = self.file(inode);
        let old_len = file.durable.len();
        for op in std::mem::take(&mut file.pending) {
            op.apply(&mut file.durable);
        }
        if injected == Some(DiskFault::Length) {
            file.durable.truncate(old_len);
        }
        Ok(())
    }

    /// Changes the cached names, and records the change as unsynced.
    pub(super) fn rename_now(&mut self, op: NameOp) {
        op.apply(&mut self.names, &mut self.dirs);
        self.pending.push(op);
        self.drop_nameless();
    }

    pub(super) fn sync_names(&mut self, dir: &str) {
        if self.faults.injected == Some(DiskFault::SyncDir) {
            return;
        }
        let injected = self.faults.injected;
        let (due, rest) = std::mem::take(&mut self.pending)
            .into_iter()
            .partition::<Vec<_>, _>(|op| op.dir() == dir);
        self.pending = rest;
        for op in due {
            match op {
                NameOp::Rename { to, .. }
                    if injected == Some(DiskFault::Rename)
                        && self.durable_names.contains_key(&to) => {}
                op => op.apply(&mut self.durable_names, &mut self.durable_dirs),
            }
        }
        self.drop_nameless();
    }

    /// Removes files without a cached or durable name and without an open handle.
    pub(super) fn drop_nameless(&mut self) {
        let mut named: BTreeSet<u64> = self.names.values().copied().collect();
        named.extend(self.durable_names.values());
        named.extend(self.pending.iter().filter_map(NameOp::inode));
        self.files.retain(|inode, file| file.open > 0 || named.contains(inode));
    }

    /// Names and lengths of the files in `dir`.
    pub fn files_in(&self, dir: &str) -> Vec<(String, u64)> {
        let named = self.names.iter().filter(|(path, _)| path.starts_with(dir));
        named.map(|(path, inode)| (path.clone(), self.files[inode].cache.len() as u64)).collect()
    }
}

impl Inode {
    /// Discards some unsynced bytes, which then count as clean. Lengths are kept, since the file
    /// system's journal handles them.
    fn drop_dirty_bytes(&mut self, rng: &mut Rng) {
        let mut len = self.durable.len();
        for op in std::mem::take(&mut self.pending) {
            let old_len = len;
            let dropped = match &op {
                FileOp::Len(new) => {
                    len = to_usize(*new).expect("files are small here");
                    false
                }
                FileOp::Write { at, bytes } => {
                    len = len.max(at + bytes.len());
                    rng.one_in(2)
                }
            };
            if !dropped {
                self.pending.push(op);
            } else if len > old_len {
                self.pending.push(FileOp::Len(len as u64));
            }
        }
    }

    pub(super) fn change(&mut self, op: FileOp) {
        op.apply(&mut self.cache);
        self.pending.push(op);
    }
}

impl FileOp {
    pub(super) fn apply(&self, image: &mut Vec<u8>) {
        match self {
            Self::Write { at, bytes } => {
                let end = at + bytes.len();
                if image.len() < end {
                    image.resize(end, 0);
                }
                image[*at..end].copy_from_slice(bytes);
            }
            Self::Len(len) => image.resize(to_usize(*len).expect("files are small here"), 0),
        }
    }
}

impl NameOp {
    pub(super) fn apply(&self, names: &mut BTreeMap<String, u64>, dirs: &mut BTreeSet<String>) {
        match self {
            Self::Add { path, inode } => {
                names.insert(path.clone(), *inode);
            }
            Self::AddDir { path } => {
                dirs.insert(path.clone());
            }
            Self::Rename { from, to, inode } => {
                if names.get(from) == Some(inode) {
                    names.remove(from);
                }
                names.insert(to.clone(), *inode);
            }
            Self::Remove { path, inode } => {
                if names.get(path) == Some(inode) {
                    names.remove(path);
                }
            }
        }
    }

    /// The directory whose sync makes this change durable.
    pub(super) fn dir(&self) -> &str {
        match self {
            Self::Add { path, .. } | Self::AddDir { path } | Self::Remove { path, .. } => {
                parent(path)
            }
            Self::Rename { to, .. } => parent(to),
        }
    }

    fn inode(&self) -> Option<u64> {
        match self {
            Self::Add { inode, .. } | Self::Rename { inode, .. } | Self::Remove { inode, .. } => {
                Some(*inode)
            }
            Self::AddDir { .. } => None,
        }
    }
}

/// Flips one bit of a non-empty file at rest. Returns its position.
pub fn flip_bit(medium: &mut Medium, rng: &mut Rng) -> Option<(String, usize)> {
    let files = &medium.files;
    let full: Vec<(String, u64)> = medium
        .names
        .iter()
        .filter(|(_, inode)| !files[inode].cache.is_empty())
        .map(|(path, inode)| (path.clone(), *inode))
        .collect();
    if full.is_empty() {
        return None;
    }
    let (path, inode) = rng.pick(&full);
    let file = medium.file(*inode);
    let at = rng.index(file.cache.len());
    file.cache[at] ^= 1 << rng.below(8);
    file.durable.clone_from(&file.cache);
    file.pending.clear();
    Some((path.clone(), at))
}

/// The file name of `path` if it is directly in `dir`.
pub(super) fn name_in(dir: &str, path: &str) -> Option<String> {
    let name = path.rsplit_once('/').map_or(path, |(_, name)| name);
    (parent(path) == dir).then(|| name.to_owned())
}

fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(parent, _)| parent)
}

fn count_down(slot: &mut Option<u64>) -> bool {
    match slot {
        Some(0) => {
            *slot = None;
            true
        }
        Some(left) => {
            *left -= 1;
            false
        }
        None => false,
    }
}

fn to_usize(value: u64) -> io::Result<usize> {
    usize::try_from(value).map_err(|_too_large| io::ErrorKind::FileTooLarge.into())
}
