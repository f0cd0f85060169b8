//! Reads input on a thread of its own. A pipe holds only 64 KiB, so without this, little would
//! arrive while a request waits for its commit.

use std::io::{self, Cursor, Read};
use std::sync::mpsc::{self, Receiver};
use std::thread;

/// The most bytes of one read, and the most reads that are kept.
const PIECE_BYTES: usize = 64 << 10;
const PIECES_MAX: usize = 256;

/// A reader whose `read` returns everything that has arrived, and waits only if nothing has.
#[derive(Debug)]
pub(crate) struct ReadAhead {
    pieces: Receiver<io::Result<Vec<u8>>>,
    begun: Cursor<Vec<u8>>,
    /// An error after bytes that were returned first.
    error: Option<io::Error>,
}

impl ReadAhead {
    pub(super) fn new(mut input: impl Read + Send + 'static) -> Self {
        let (sender, pieces) = mpsc::sync_channel(PIECES_MAX);
        thread::spawn(move || {
            let mut buffer = vec![0; PIECE_BYTES];
            loop {
                let piece = match input.read(&mut buffer) {
                    Ok(0) => return,
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                    read => read.map(|len| buffer[..len].to_vec()),
                };
                let has_failed = piece.is_err();
                if sender.send(piece).is_err() || has_failed {
                    return;
                }
            }
        });
        Self { pieces, begun: Cursor::default(), error: None }
    }
}

impl Read for ReadAhead {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let mut len = self.begun.read(out)?;
        while len < out.len() && self.error.is_none() {
            match if len == 0 { self.pieces.recv().ok() } else { self.pieces.try_recv().ok() } {
                Some(Ok(piece)) => self.begun = Cursor::new(piece),
                Some(Err(error)) => self.error = Some(error),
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
        let (sender, pieces) = mpsc::sync_channel(3);
        for piece in [Ok(b"ab".to_vec()), Ok(b"c".to_vec()), Err(io::Error::other("broken"))] {
            sender.send(piece).unwrap();
        }
        let (mut reader, mut out) =
            (ReadAhead { pieces, begun: Cursor::default(), error: None }, [0; 9]);
        assert_eq!((reader.read(&mut out).unwrap(), &out[..3]), (3, &b"abc"[..]));
        assert_eq!(reader.read(&mut out).unwrap_err().to_string(), "broken");
    }
}
