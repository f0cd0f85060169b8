//! The parts of a body that were read, and that another attempt reads again.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use headwater_format::disk::TemporaryFile;
use tokio::task::JoinHandle;

use super::Received;
use crate::common::blocking;
use crate::common::limits::Permit;
use crate::http::response::failure::BrokenBody;

/// The size of the pieces that are read from a file, in bytes.
const PIECE_BYTES: usize = 256 * 1024;

/// The parts in the order of the body. None is empty.
#[derive(Default)]
pub(crate) struct PutBack(VecDeque<Part>);

/// The beginning of a long body.
pub(crate) struct CopyFile {
    pub(crate) file: Arc<TemporaryFile>,
    pub(crate) len: u64,
    pub(crate) space: Permit,
    _descriptor: Permit,
}

enum Part {
    Memory(Bytes),
    File(FileReader),
}

struct FileReader {
    copy: CopyFile,
    position: u64,
    reading: Option<JoinHandle<io::Result<Bytes>>>,
}

impl CopyFile {
    pub(crate) fn new(file: TemporaryFile, space: Permit, descriptor: Permit) -> Self {
        Self { file: Arc::new(file), len: 0, space, _descriptor: descriptor }
    }
}

impl PutBack {
    /// The bytes of `file`, and then the `pieces`.
    pub(crate) fn new(file: Option<CopyFile>, pieces: impl IntoIterator<Item = Bytes>) -> Self {
        let parts = file.map(Part::of_file).into_iter().chain(pieces.into_iter().map(Part::Memory));
        Self(parts.filter(|part| part.len() > 0).collect())
    }

    pub(super) fn prepend(&mut self, mut earlier: Self) {
        earlier.0.append(&mut self.0);
        *self = earlier;
    }

    /// The number of unread bytes.
    pub(super) fn len(&self) -> u64 {
        self.0.iter().map(Part::len).sum()
    }

    /// How many of them are in memory.
    pub(super) fn memory_len(&self) -> usize {
        self.0.iter().map(|part| if let Part::Memory(bytes) = part { bytes.len() } else { 0 }).sum()
    }

    /// The next piece, or `None` if all were read.
    pub(super) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Received>> {
        let piece = match self.0.front_mut() {
            None => return Poll::Ready(None),
            Some(Part::Memory(bytes)) => Ok(std::mem::take(bytes)),
            Some(Part::File(reader)) => ready!(reader.poll_read(cx)).map_err(|error| {
                tracing::warn!(%error, "cannot read the copy of a long body");
                BrokenBody::CopyLost
            }),
        };
        self.0.retain(|part| part.len() > 0);
        Poll::Ready(Some(piece))
    }
}

impl Part {
    fn of_file(copy: CopyFile) -> Self {
        Self::File(FileReader { copy, position: 0, reading: None })
    }

    fn len(&self) -> u64 {
        match self {
            Self::Memory(bytes) => bytes.len() as u64,
            Self::File(reader) => reader.copy.len - reader.position,
        }
    }
}

impl FileReader {
    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Bytes>> {
        let reading = self.reading.get_or_insert_with(|| {
            let file = Arc::clone(&self.copy.file);
            let position = self.position;
            let left = usize::try_from(self.copy.len - position).unwrap_or(usize::MAX);
            blocking::spawn(move || {
                let mut piece = vec![0; left.min(PIECE_BYTES)];
                file.read_at(&mut piece, position).map(|()| piece.into())
            })
        });
        let read = ready!(Pin::new(reading).poll(cx));
        self.reading = None;
        let piece = read??;
        self.position += piece.len() as u64;
        Poll::Ready(Ok(piece))
    }
}
