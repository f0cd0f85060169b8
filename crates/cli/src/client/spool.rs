//! Receives a response while stdout is blocked, since the server disconnects a slow reader.
//!
//! What is not printed yet waits in memory, and beyond that in a temporary file. If the file is
//! full or cannot be written, the rest arrives only as fast as it is printed. A warning says so.

use std::io::{self, BufRead, Cursor, Read};
use std::sync::mpsc::{self, Receiver, Sender, SyncSender};
use std::sync::{Arc, Once};
use std::{env, thread};

use headwater_offline_commands::TemporaryFile;
use headwater_os::random;

use crate::output::screen::say;

const PIECE_BYTES: usize = 64 << 10;
/// The most pieces in memory: two pages of the default size.
const MEMORY_PIECES_MAX: usize = 128;
const FILE_BYTES_MAX: u64 = 1 << 30;

/// The bytes of an input in their order, followed by its error if it has failed.
pub(crate) struct Spool {
    pieces: Receiver<io::Result<Piece>>,
    /// Has an element for each piece in memory.
    memory_slots: Receiver<()>,
    begun: Cursor<Vec<u8>>,
}

enum Piece {
    InMemory(Vec<u8>),
    InFile { file: Arc<TemporaryFile>, position: u64, len: usize },
}

/// The side of a [`Spool`] that reads the input.
struct Filler {
    pieces: Sender<io::Result<Piece>>,
    memory_slots: SyncSender<()>,
    /// Created when it is first needed.
    file: Option<Arc<TemporaryFile>>,
    file_len: u64,
}

impl Spool {
    pub(super) fn new(input: impl Read + Send + 'static) -> Self {
        let (piece_sender, pieces) = mpsc::channel();
        let (slot_sender, memory_slots) = mpsc::sync_channel(MEMORY_PIECES_MAX);
        let filler =
            Filler { pieces: piece_sender, memory_slots: slot_sender, file: None, file_len: 0 };
        thread::spawn(move || filler.run(input));
        Self { pieces, memory_slots, begun: Cursor::default() }
    }

    fn load(&self, piece: Piece) -> io::Result<Vec<u8>> {
        match piece {
            Piece::InMemory(bytes) => {
                self.memory_slots.recv().map_err(io::Error::other)?;
                Ok(bytes)
            }
            Piece::InFile { file, position, len } => {
                let mut bytes = vec![0; len];
                file.read_at(&mut bytes, position)?;
                Ok(bytes)
            }
        }
    }
}

impl BufRead for Spool {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.begun.fill_buf()?.is_empty()
            && let Ok(piece) = self.pieces.recv()
        {
            self.begun = Cursor::new(self.load(piece?)?);
        }
        self.begun.fill_buf()
    }

    fn consume(&mut self, len: usize) {
        self.begun.consume(len);
    }
}

impl Read for Spool {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        self.fill_buf()?;
        self.begun.read(out)
    }
}

impl Filler {
    /// Ends with the input, or when the spool is dropped.
    fn run(mut self, mut input: impl Read) -> Option<()> {
        loop {
            let mut bytes = Vec::with_capacity(PIECE_BYTES);
            let read = input.by_ref().take(PIECE_BYTES as u64).read_to_end(&mut bytes);
            if !bytes.is_empty() {
                let piece = self.store(bytes)?;
                self.pieces.send(Ok(piece)).ok()?;
            }
            match read {
                Ok(PIECE_BYTES) => {}
                Ok(_last) => return Some(()),
                Err(error) => return self.pieces.send(Err(error)).ok(),
            }
        }
    }

    fn store(&mut self, bytes: Vec<u8>) -> Option<Piece> {
        if self.memory_slots.try_send(()).is_err() {
            if self.file_len < FILE_BYTES_MAX {
                match self.write(&bytes) {
                    Ok(piece) => return Some(piece),
                    Err(error) => warn_of_directory(&error),
                }
            }
            self.memory_slots.send(()).ok()?;
        }
        Some(Piece::InMemory(bytes))
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<Piece> {
        let position = self.file_len;
        let file = match &mut self.file {
            Some(file) => file,
            none => {
                let path = env::temp_dir().join(format!("headwater-{:032x}", random::id()));
                none.insert(Arc::new(TemporaryFile::create(&path)?))
            }
        };
        file.write_at(bytes, position)?;
        self.file_len += bytes.len() as u64;
        Ok(Piece::InFile { file: Arc::clone(file), position, len: bytes.len() })
    }
}

/// Warns once for all responses of the command.
fn warn_of_directory(error: &io::Error) {
    static WARNING: Once = Once::new();
    WARNING.call_once(|| {
        say(format_args!(
            "warning: cannot write to the temporary directory {}: {error}. The server may cut off \
             a response while stdout is blocked; set TMPDIR to a writable directory with free \
             space",
            env::temp_dir().display()
        ));
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails, and says that it was read.
    struct Broken(Sender<()>);

    impl Read for Broken {
        fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
            self.0.send(()).unwrap();
            Err(io::ErrorKind::ConnectionReset.into())
        }
    }

    #[test]
    fn an_input_beyond_the_memory_is_received_without_a_reader_and_keeps_its_order() {
        let bytes = (0..=250).collect::<Vec<u8>>().repeat(MEMORY_PIECES_MAX * PIECE_BYTES / 200);
        let (sender, is_received) = mpsc::channel();
        let mut spool = Spool::new(Cursor::new(bytes.clone()).chain(Broken(sender)));
        is_received.recv_timeout(std::time::Duration::from_mins(1)).unwrap();
        let mut delivered = Vec::new();
        let error = spool.read_to_end(&mut delivered).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionReset);
        assert!(delivered == bytes);
    }
}
