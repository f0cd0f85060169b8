//! The body of a request, which is sent again after a redirect.

use std::fs::File;
use std::io::{self, Read, Seek as _};

use crate::failure::{Exit, Failure};

/// The most bytes of a pipe that are kept for a redirect. Most servers redirect before the first.
const KEPT_BYTES_MAX: usize = 16 << 20;

pub(crate) trait Upload {
    /// The body from its beginning.
    fn open(&mut self) -> Result<impl Read, Failure>;
}

impl<R: Read, F: FnMut() -> Result<R, Failure>> Upload for F {
    fn open(&mut self) -> Result<impl Read, Failure> {
        self()
    }
}

/// A regular file.
pub(crate) struct WholeFile(pub(crate) File);

impl Upload for WholeFile {
    fn open(&mut self) -> Result<impl Read, Failure> {
        let unreadable = |error| Failure::because(Exit::Failed, "cannot read the file", &error);
        self.0.rewind().map_err(unreadable)?;
        Ok(&self.0)
    }
}

/// An input that can be read only once.
pub(crate) struct Pipe<R> {
    input: R,
    /// All that was read, unless it is too long.
    kept: Option<io::Cursor<Vec<u8>>>,
}

impl<R> Pipe<R> {
    pub(crate) fn new(input: R) -> Self {
        Self { input, kept: Some(io::Cursor::default()) }
    }
}

impl<R: Read> Upload for Pipe<R> {
    fn open(&mut self) -> Result<impl Read, Failure> {
        let too_long = || Failure::new(Exit::Failed, "the input is too long to be sent again");
        self.kept.as_mut().ok_or_else(too_long)?.set_position(0);
        Ok(self)
    }
}

impl<R: Read> Read for Pipe<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(kept) = &mut self.kept else { return self.input.read(buffer) };
        let repeated = kept.read(buffer)?;
        if repeated > 0 {
            return Ok(repeated);
        }
        let len = self.input.read(buffer)?;
        if kept.get_ref().len() + len <= KEPT_BYTES_MAX {
            io::Write::write_all(kept, &buffer[..len])?;
        } else {
            self.kept = None;
        }
        Ok(len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pipe_is_sent_again_whole_or_not_at_all() {
        let mut short = Pipe::new(&b"snapshot"[..]);
        short.open().unwrap().read_exact(&mut [0; 3]).unwrap();
        assert_eq!(io::read_to_string(short.open().unwrap()).unwrap(), "snapshot");

        let bytes = vec![0; KEPT_BYTES_MAX + 1];
        let mut long = Pipe::new(&bytes[..]);
        let sent = io::copy(&mut long.open().unwrap(), &mut io::sink()).unwrap();
        assert_eq!(sent, bytes.len() as u64);
        assert!(long.open().is_err());
    }
}
