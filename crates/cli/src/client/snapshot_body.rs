//! Compares the body of a snapshot with its digest, since a proxy can end a response early without
//! an error.

use std::io::{self, Read};

use blake3::{Hash, Hasher};
use headwater_contract::{Snapshot, member};

use super::{Call, Response, snapshot, typed};
use crate::failure::Failure;

/// A body whose last read fails unless it is the whole snapshot.
pub(crate) struct SnapshotBody<'a, R> {
    body: R,
    digest: Option<Digest<'a>>,
}

struct Digest<'a> {
    expected: Hash,
    /// The digest covers the content type, to which many proxies add a charset. So there is a
    /// second hasher for the type without its last parameter.
    hashers: Vec<Hasher>,
    content_type: String,
    has_content_length: bool,
    received_bytes: u64,
    /// `GET {stream}/info`, which is sent only after a mismatch. Other servers lack that route.
    info: Option<Call<'a>>,
}

impl<'a, R: Read> SnapshotBody<'a, R> {
    /// `into_body` is [`Response::into_reader`] or [`Response::into_spool`].
    pub(crate) fn new(
        response: Response,
        info: Option<Call<'a>>,
        into_body: impl FnOnce(Response) -> R,
    ) -> Self {
        let digest = Digest::of(&response, info);
        Self { body: into_body(response), digest }
    }
}

impl<R: Read> Read for SnapshotBody<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = self.body.read(buffer)?;
        match &mut self.digest {
            Some(digest) if len > 0 => digest.update(&buffer[..len]),
            Some(digest) if !buffer.is_empty() => {
                digest.check()?;
                self.digest = None;
            }
            _ => {}
        }
        Ok(len)
    }
}

/// The whole snapshot, of at most `bytes_max` bytes.
pub(crate) fn receive(
    response: &mut Response,
    info: Call<'_>,
    bytes_max: u64,
) -> Result<Vec<u8>, Failure> {
    let body = response.bytes(bytes_max)?;
    if let Some(mut digest) = Digest::of(response, Some(info)) {
        digest.update(&body);
        digest.check().map_err(|error| response.on_lost()(&error))?;
    }
    Ok(body)
}

impl<'a> Digest<'a> {
    /// An unknown server may compute its digests in another way, so its length is enough.
    fn of(response: &Response, info: Option<Call<'a>>) -> Option<Self> {
        let is_known = response.header("stream-incarnation").is_some();
        let has_content_length = response.header("content-length").is_some();
        if !is_known && has_content_length {
            return None;
        }
        let expected = response.header("stream-snapshot-digest")?.parse().ok()?;
        let content_type = response.header("content-type")?;
        let shorter = content_type.rsplit_once(';').map(|(shorter, _parameter)| shorter);
        let hashers = shorter.into_iter().chain([content_type]).map(snapshot::hasher).collect();
        let content_type = content_type.to_owned();
        Some(Self { expected, hashers, content_type, has_content_length, received_bytes: 0, info })
    }

    fn update(&mut self, bytes: &[u8]) {
        self.received_bytes += bytes.len() as u64;
        for hasher in &mut self.hashers {
            hasher.update(bytes);
        }
    }

    fn check(&self) -> io::Result<()> {
        if self.hashers.iter().any(|hasher| hasher.finalize() == self.expected) {
            return Ok(());
        }
        let mismatch = "the snapshot does not match its digest";
        let why = match self.has_only_another_type() {
            Ok(true) => return Ok(()),
            Err(failure) if failure.is_refusal() && failure.code().is_none() => format!(
                "{mismatch}, so it may be incomplete: let the proxy pass on its Content-Type, or \
                 requests for /info"
            ),
            Ok(false) => format!("{mismatch}: a proxy may have shortened or changed it"),
            Err(failure) => format!("{mismatch}, and its length is unknown: {}", failure.reason()),
        };
        Err(io::Error::new(io::ErrorKind::InvalidData, why))
    }

    /// Whether all bytes have arrived, and a proxy has replaced the content type. If the server
    /// does not describe this snapshot, as after a later publish, `Content-Length` has to do.
    fn has_only_another_type(&self) -> Result<bool, Failure> {
        let Some(call) = &self.info else { return Ok(false) };
        let info = match call.send_with_retries() {
            Err(failure) if failure.is_refusal() && self.has_content_length => return Ok(true),
            response => response?.json()?,
        };
        let stored: Option<Snapshot> = typed::parse(&info[member!(StreamInfo.snapshot)])?;
        let Some(stored) = stored.filter(|it| it.digest == self.expected.to_hex().as_str()) else {
            return Ok(self.has_content_length);
        };
        Ok(stored.bytes == self.received_bytes && stored.content_type != self.content_type)
    }
}
