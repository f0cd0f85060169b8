//! A minimal HTTP/1.1 response parser: heads and body framing, as pure functions over bytes. A full
//! client library would use more CPU time than the servers it measures.

use std::io;
use std::mem::MaybeUninit;

use httparse::{Error, ParserConfig, Response, Status};
use memchr::memchr;

/// The parts of a response head that benchmarks need.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "each stands for one header")]
pub(crate) struct Head {
    pub(crate) status: u16,
    /// The next offset to read (`Stream-Next-Offset`).
    pub(crate) next_offset: Option<String>,
    pub(crate) up_to_date: bool,
    pub(crate) is_gzip: bool,
    pub(crate) is_html: bool,
    /// The target of a redirect, without its query.
    pub(crate) location: Option<Box<str>>,
    /// The reason of a refusal, once its body is read.
    pub(crate) detail: Option<Box<str>>,
    /// Whether the connection can be reused.
    pub(crate) keep_alive: bool,
    pub(crate) framing: Framing,
}

/// State of the body: the next expected element.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Framing {
    /// The body is complete.
    Done,
    /// A known number of remaining bytes.
    Length(u64),
    /// The line with the size of the next chunk.
    ChunkSize,
    /// Remaining bytes of a chunk.
    ChunkData(u64),
    /// The line end after a chunk.
    ChunkEnd,
    /// Trailer fields, up to an empty line.
    Trailer,
    /// Everything until the connection closes.
    UntilClose,
}

/// Type of the next bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// Undecided: more bytes are needed.
    More,
    /// Framing of this length.
    Skip(usize),
    /// Body bytes of this length.
    Data(usize),
    /// The body is complete.
    Done,
}

/// The bytes are not supported HTTP.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the server's response is not HTTP: {0}")]
pub(crate) struct Malformed(&'static str);

/// Maximum head, so that a broken server cannot fill the memory.
const HEAD_BYTES_MAX: usize = 64 * 1024;
/// Maximum header fields.
const FIELDS_MAX: usize = 128;
/// Maximum chunk-size line or trailer field.
const LINE_BYTES_MAX: usize = 8 * 1024;

impl Head {
    /// Parses the head at the beginning of `bytes`. Returns it with its length, or `None` while it
    /// is incomplete.
    pub(crate) fn parse(bytes: &[u8]) -> Result<Option<(Self, usize)>, Malformed> {
        let mut fields = [const { MaybeUninit::uninit() }; FIELDS_MAX];
        let mut response = Response::new(&mut []);
        let parser = ParserConfig::default();
        let len = match parser.parse_response_with_uninit_headers(&mut response, bytes, &mut fields)
        {
            // The parser would skip empty lines.
            _ if bytes.starts_with(b"\r") => Err(Malformed("status line")),
            Ok(Status::Complete(len)) => Ok(len),
            Ok(Status::Partial) if bytes.len() <= HEAD_BYTES_MAX => return Ok(None),
            Ok(Status::Partial) => Err(Malformed("endless head")),
            Err(Error::Version | Error::Status) => Err(Malformed("status line")),
            Err(_) => Err(Malformed("header field")),
        }?;
        let mut head = Self {
            status: response.code.unwrap_or_default(),
            next_offset: None,
            up_to_date: false,
            is_gzip: false,
            is_html: false,
            location: None,
            detail: None,
            keep_alive: response.version != Some(0),
            framing: Framing::UntilClose,
        };
        for field in response.headers {
            head.note(field.name, field.value)?;
        }
        if matches!(head.status, 100..200 | 204 | 304) {
            head.framing = Framing::Done;
        }
        head.keep_alive &= head.framing != Framing::UntilClose;
        Ok(Some((head, len)))
    }

    /// Chunked encoding overrides Content-Length, in any order.
    fn note(&mut self, name: &str, value: &[u8]) -> Result<(), Malformed> {
        let text = || str::from_utf8(value).map_err(|_bytes| Malformed("header field"));
        let is = |known: &str| name.eq_ignore_ascii_case(known);
        if is("content-length") {
            let length = text()?.parse().map_err(|_text| Malformed("content length"))?;
            if self.framing == Framing::UntilClose {
                self.framing = Framing::Length(length);
            }
        } else if is("transfer-encoding") {
            self.framing = Framing::ChunkSize;
        } else if is("content-encoding") {
            self.is_gzip = value.eq_ignore_ascii_case(b"gzip");
        } else if is("content-type") {
            self.is_html = value.starts_with(b"text/html");
        } else if is("location") && (300..400).contains(&self.status) {
            self.location = text()?.split(['?', '#']).next().map(Box::from);
        } else if is("connection") {
            self.keep_alive &= !value.eq_ignore_ascii_case(b"close");
        } else if is("stream-next-offset") {
            self.next_offset = Some(text()?.to_owned());
        } else if is("stream-up-to-date") {
            self.up_to_date = value.eq_ignore_ascii_case(b"true");
        }
        Ok(())
    }

    /// No benchmark has a stream of HTML, so that comes from a sign-in page or the like.
    pub(crate) fn is_success(&self) -> bool {
        (200..300).contains(&self.status) && !(self.status == 200 && self.is_html)
    }

    /// The error for a response that the benchmark does not expect.
    pub(crate) fn unexpected(&self) -> io::Error {
        let status = self.status;
        io::Error::other(match &self.location {
            Some(target) => format!("redirected to {} ({status})", target.escape_debug()),
            None if status == 200 && self.next_offset.is_none() => {
                "something else has answered in place of the server".to_owned()
            }
            None => match &self.detail {
                Some(detail) => format!("the server answered {status}: {detail}"),
                None => format!("the server answered {status}"),
            },
        })
    }
}

impl Framing {
    /// Determines what `bytes`, the next ones of the connection, begin with, and advances the state
    /// past that.
    pub(crate) fn step(&mut self, bytes: &[u8]) -> Result<Step, Malformed> {
        match self {
            Self::Done | Self::Length(0) => {
                *self = Self::Done;
                Ok(Step::Done)
            }
            Self::ChunkData(0) => {
                *self = Self::ChunkEnd;
                Ok(Step::Skip(0))
            }
            _ if bytes.is_empty() => Ok(Step::More),
            Self::UntilClose => Ok(Step::Data(bytes.len())),
            Self::Length(left) | Self::ChunkData(left) => {
                let taken = bytes.len().min(usize::try_from(*left).unwrap_or(usize::MAX));
                *left -= taken as u64;
                Ok(Step::Data(taken))
            }
            Self::ChunkSize | Self::ChunkEnd | Self::Trailer => self.line(bytes),
        }
    }

    fn line(&mut self, bytes: &[u8]) -> Result<Step, Malformed> {
        let Some(end) = memchr(b'\n', bytes) else {
            let too_long = bytes.len() > LINE_BYTES_MAX;
            return if too_long { Err(Malformed("endless line")) } else { Ok(Step::More) };
        };
        let line = &bytes[..end];
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        *self = match self {
            Self::ChunkSize => match chunk_size(line)? {
                0 => Self::Trailer,
                size => Self::ChunkData(size),
            },
            Self::ChunkEnd if line.is_empty() => Self::ChunkSize,
            Self::ChunkEnd => return Err(Malformed("end of a chunk")),
            _ if line.is_empty() => Self::Done,
            _ => Self::Trailer,
        };
        Ok(Step::Skip(end + 1))
    }
}

fn chunk_size(line: &[u8]) -> Result<u64, Malformed> {
    let digits = line.split(|byte| *byte == b';').next().unwrap_or_default().trim_ascii();
    let text = std::str::from_utf8(digits).map_err(|_bytes| Malformed("chunk size"))?;
    u64::from_str_radix(text, 16).map_err(|_text| Malformed("chunk size"))
}

impl From<Malformed> for io::Error {
    fn from(malformed: Malformed) -> Self {
        Self::new(io::ErrorKind::InvalidData, malformed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head(text: &str) -> Head {
        let (head, len) = Head::parse(text.as_bytes()).expect("HTTP").expect("complete");
        assert_eq!(len, text.len());
        head
    }

    /// The body of `bytes`, delivered in pieces of at most `piece` bytes, and what is left over.
    fn body(mut framing: Framing, bytes: &[u8], piece: usize) -> (Vec<u8>, Vec<u8>) {
        let mut pieces = bytes.chunks(piece);
        let (mut pending, mut out) = (Vec::new(), Vec::new());
        loop {
            match framing.step(&pending).expect("well framed") {
                Step::More => pending.extend_from_slice(pieces.next().expect("not yet complete")),
                Step::Skip(len) => drop(pending.drain(..len)),
                Step::Data(len) => out.extend(pending.drain(..len)),
                Step::Done => {
                    return (out, [pending, pieces.flatten().copied().collect()].concat());
                }
            }
        }
    }

    #[test]
    fn a_head_is_complete_only_with_its_last_byte() {
        let text = "HTTP/1.1 200 OK\r\nContent-Length: 5\r\nStream-Next-Offset: 07\r\n\
            stream-up-to-date: true\r\n\r\n";
        for cut in 0..text.len() {
            assert_eq!(Head::parse(&text.as_bytes()[..cut]), Ok(None), "{cut}");
        }
        let head = head(text);
        assert_eq!((head.status, head.framing), (200, Framing::Length(5)));
        assert_eq!(head.next_offset.as_deref(), Some("07"));
        assert!(head.up_to_date && head.keep_alive && head.is_success());
    }

    #[test]
    fn the_framing_of_a_body_follows_from_the_head() {
        for (text, framing, keep_alive) in [
            ("HTTP/1.1 204 No Content\r\n\r\n", Framing::Done, true),
            ("HTTP/1.1 304 X\r\nContent-Length: 9\r\n\r\n", Framing::Done, true),
            ("HTTP/1.1 200\r\nTransfer-Encoding: chunked\r\n\r\n", Framing::ChunkSize, true),
            ("HTTP/1.1 200 OK\r\nX: y\r\n\r\n", Framing::UntilClose, false),
            (
                "HTTP/1.1 503 X\r\nConnection: close\r\nContent-Length: 0\r\n\r\n",
                Framing::Length(0),
                false,
            ),
            ("HTTP/1.0 200 OK\r\nContent-Length: 1\r\n\r\n", Framing::Length(1), false),
        ] {
            let head = head(text);
            assert_eq!((head.framing, head.keep_alive), (framing, keep_alive), "{text}");
        }
    }

    #[test]
    fn a_body_decodes_the_same_for_any_read_size() {
        let chunked = b"4\r\nwiki\r\nC;x=y\r\npedia\r\n\r\nin \r\n0\r\nTrailer: 1\r\n\r\nHTTP/1.1";
        for piece in 1..=chunked.len() {
            let (whole, rest) = body(Framing::ChunkSize, chunked, piece);
            assert_eq!(whole, b"wikipedia\r\n\r\nin ", "{piece}");
            assert_eq!(rest, b"HTTP/1.1", "{piece}");
            let (whole, rest) = body(Framing::Length(5), b"helloHTTP", piece);
            assert_eq!((whole.as_slice(), rest.as_slice()), (&b"hello"[..], &b"HTTP"[..]));
        }
    }

    #[test]
    fn malformed_heads_and_chunks_are_errors_without_a_panic() {
        for text in ["", "HTTP/2 200 OK", "HTTP/1.1 OK", "HTTP/1.1 2", "HTTP/1.1 200 OK\r\nx"] {
            assert!(Head::parse(format!("{text}\r\n\r\n").as_bytes()).is_err(), "{text:?}");
        }
        assert!(Head::parse(b"HTTP/1.1 \xff\r\n\r\n").is_err());
        assert!(Head::parse(&vec![b'x'; HEAD_BYTES_MAX + 1]).is_err());
        let endless = format!("HTTP/1.1 200 OK\r\nX: {}", "x".repeat(HEAD_BYTES_MAX));
        assert_eq!(Head::parse(endless.as_bytes()), Err(Malformed("endless head")));
        for line in ["x\r\n", "-1\r\n", "\r\n", "10000000000000000\r\n"] {
            assert!(Framing::ChunkSize.step(line.as_bytes()).is_err(), "{line:?}");
        }
        assert!(Framing::ChunkEnd.step(b"x\r\n").is_err());
        assert!(Framing::Trailer.step(&vec![b'x'; LINE_BYTES_MAX + 1]).is_err());
    }
}
