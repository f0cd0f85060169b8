//! Compares the body of a snapshot with its digest, since a proxy can end a response early without
//! an error.

use std::io::{self, Read};

use blake3::{Hash, Hasher};

use super::{Response, snapshot};
use crate::failure::Failure;

/// A body whose last read fails unless it matches its digest.
pub(crate) struct SnapshotBody<R> {
    body: R,
    digest: Option<Digest>,
}

struct Digest {
    expected: Hash,
    /// The digest covers the content type, to which many proxies add a charset. So there is a
    /// second hasher for the type without its last parameter.
    hashers: Vec<Hasher>,
}

impl<R: Read> SnapshotBody<R> {
    /// `into_body` is [`Response::into_reader`] or [`Response::into_spool`].
    pub(crate) fn new(response: Response, into_body: impl FnOnce(Response) -> R) -> Self {
        let digest = Digest::of(&response);
        Self { body: into_body(response), digest }
    }
}

impl<R: Read> Read for SnapshotBody<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = self.body.read(buffer)?;
        match &mut self.digest {
            Some(digest) if len > 0 => digest.update(&buffer[..len]),
            Some(digest) if !buffer.is_empty() => digest.check()?,
            _ => {}
        }
        Ok(len)
    }
}

/// The whole snapshot, of at most `bytes_max` bytes.
pub(crate) fn receive(response: &mut Response, bytes_max: u64) -> Result<Vec<u8>, Failure> {
    let body = response.bytes(bytes_max)?;
    if let Some(mut digest) = Digest::of(response) {
        digest.update(&body);
        digest.check().map_err(|error| response.on_lost()(&error))?;
    }
    Ok(body)
}

impl Digest {
    /// An unknown server may compute its digests in another way, so its length is enough.
    fn of(response: &Response) -> Option<Self> {
        let is_known = response.header("stream-incarnation").is_some();
        if !is_known && response.header("content-length").is_some() {
            return None;
        }
        let expected = response.header("stream-snapshot-digest")?.parse().ok()?;
        let content_type = response.header("content-type")?;
        let shorter = content_type.rsplit_once(';').map(|(shorter, _parameter)| shorter);
        let hashers = shorter.into_iter().chain([content_type]).map(snapshot::hasher).collect();
        Some(Self { expected, hashers })
    }

    fn update(&mut self, bytes: &[u8]) {
        for hasher in &mut self.hashers {
            hasher.update(bytes);
        }
    }

    fn check(&self) -> io::Result<()> {
        if self.hashers.iter().any(|hasher| hasher.finalize() == self.expected) {
            return Ok(());
        }
        let why = "the snapshot does not match its digest: a proxy may have shortened it, or \
                   changed its Content-Type";
        Err(io::Error::new(io::ErrorKind::InvalidData, why))
    }
}
