//! Reads input on a thread of its own. A pipe holds only 64 KiB, so without this, little would
//! arrive while a request waits for its commit.

use std::io::{self, Cursor, Read};
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Instant;

/// The most bytes of one read, and the most reads that are kept.
const PIECE_BYTES: usize = 64 << 10;
const PIECES_MAX: usize = 256;

/// The result of one read. An empty piece ends the input.
type Piece = io::Result<Vec<u8>>;

/// A reader whose `read` returns everything that has arrived, and waits only if nothing has.
#[derive(Debug)]
pub(crate) struct ReadAhead {
    pieces: Receiver<Piece>,
    control: InputControl,
    begun: Cursor<Vec<u8>>,
    has_ended: bool,
    /// An error after bytes that were returned first.
    error: Option<io::Error>,
}

/// Lets other threads end the input of a [`ReadAhead`], and see how far it was read.
#[derive(Debug, Clone)]
pub(crate) struct InputControl {
    sender: SyncSender<Piece>,
    times: Arc<OnceLock<Range<Instant>>>,
    bytes_read: Arc<AtomicUsize>,
}

impl InputControl {
    /// Ends the input after the bytes that were read. Does not wait for room in the queue.
    pub(crate) fn end(&self) {
        let sender = self.sender.clone();
        thread::spawn(move || drop(sender.send(Ok(Vec::new()))));
    }

    /// The time from the first read to the last one, once the writer has closed the input.
    pub(crate) fn times(&self) -> Option<&Range<Instant>> {
        self.times.get()
    }

    /// The number of bytes that were read from the input so far.
    pub(crate) fn bytes_read(&self) -> usize {
        self.bytes_read.load(Ordering::Relaxed)
    }

    fn fill(&self, mut input: impl Read) {
        let begun_at = Instant::now();
        let mut buffer = vec![0; PIECE_BYTES];
        loop {
            let piece = match input.read(&mut buffer) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                read => read.map(|len| buffer[..len].to_vec()),
            };
            let len = piece.as_ref().map_or(0, Vec::len);
            self.bytes_read.fetch_add(len, Ordering::Relaxed);
            let is_last = len == 0;
            if is_last {
                self.times.get_or_init(|| begun_at..Instant::now());
            }
            if self.sender.send(piece).is_err() || is_last {
                return;
            }
        }
    }
}

impl ReadAhead {
    pub(super) fn new(input: impl Read + Send + 'static) -> Self {
        let reader = Self::empty();
        let control = reader.control();
        thread::spawn(move || control.fill(input));
        reader
    }

    fn empty() -> Self {
        let (sender, pieces) = mpsc::sync_channel(PIECES_MAX);
        let control = InputControl { sender, times: Arc::default(), bytes_read: Arc::default() };
        Self { pieces, control, begun: Cursor::default(), has_ended: false, error: None }
    }

    pub(super) fn control(&self) -> InputControl {
        self.control.clone()
    }

    fn begin(&mut self, piece: Piece) {
        match piece {
            Ok(bytes) if !bytes.is_empty() => self.begun = Cursor::new(bytes),
            last => {
                self.has_ended = true;
                self.error = last.err();
            }
        }
    }
}

impl Read for ReadAhead {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let mut len = self.begun.read(out)?;
        while len < out.len() && !self.has_ended {
            match if len == 0 { self.pieces.recv().ok() } else { self.pieces.try_recv().ok() } {
                Some(piece) => self.begin(piece),
                None => break,
            }
            len += self.begun.read(&mut out[len..])?;
        }
        self.error.take_if(|_| len == 0).map_or(Ok(len), Err)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_read_returns_all_pieces_that_have_arrived_and_the_next_one_the_error() {
        let mut reader = ReadAhead::empty();
        for piece in [Ok(b"ab".to_vec()), Ok(b"c".to_vec()), Err(io::Error::other("broken"))] {
            reader.control.sender.send(piece).unwrap();
        }
        let mut out = [0; 9];
        assert_eq!((reader.read(&mut out).unwrap(), &out[..3]), (3, &b"abc"[..]));
        assert_eq!(reader.read(&mut out).unwrap_err().to_string(), "broken");
    }
}
