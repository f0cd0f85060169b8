//! The messages and streams of append benchmarks.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::rc::Rc;
use std::str::FromStr;
use std::{fmt, io, iter};

use derive_more::Display;
use headwater_core::units::SIZES;
use tokio::time::{Instant, timeout};

use crate::checker::Checker;
use crate::comparison::Comparison;
use crate::connection::{Connection, SMALL_BUFFER};
use crate::failure::{Exit, Failure, Outcome};
use crate::report::Report;
use crate::session::{RESPONSE_TIMEOUT, Session};
use crate::target::Target;

/// Appends of one size to a number of streams.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Load {
    /// Connections, each with one request in flight.
    #[arg(long, value_name = "N", default_value_t = 64, value_parser = at_least_one)]
    pub(crate) connections: usize,

    /// Number of streams, used in turn.
    #[arg(long, value_name = "N", default_value_t = 64, value_parser = at_least_one)]
    pub(crate) streams: usize,

    /// Size of a message.
    #[arg(long, value_name = "SIZE", default_value_t = MessageSize(256))]
    pub(crate) size: MessageSize,

    /// Content type of the streams.
    #[arg(long, value_name = "TYPE", default_value_t = Content::Bytes)]
    pub(crate) content_type: Content,
}

/// The size of a message, from 1 byte to [`MESSAGE_BYTES_MAX`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MessageSize(pub(crate) usize);

/// Larger sizes are considered typing errors, since messages are kept in memory.
const MESSAGE_BYTES_MAX: u64 = 1 << 30;
/// Two quotes.
pub(crate) const JSON_BYTES_MIN: usize = 2;
/// Maximum count on the command line. The product of two still fits into 64 bits.
const COUNT_MAX: usize = 1_000_000_000;

impl MessageSize {
    /// The size as `u64`.
    pub(crate) fn bytes(self) -> u64 {
        self.0 as u64
    }
}

impl FromStr for MessageSize {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let size = crate::size(text)?;
        match usize::try_from(size) {
            Ok(bytes) if (1..=MESSAGE_BYTES_MAX).contains(&size) => Ok(Self(bytes)),
            _ => Err(format!(
                "expected 1 to {}",
                fmt::from_fn(|f| SIZES.write(MESSAGE_BYTES_MAX, f))
            )),
        }
    }
}

impl fmt::Display for MessageSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        SIZES.write(self.bytes(), f)
    }
}

/// Content types for which messages can be generated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum, Display)]
#[display("{}", self.media_type())]
pub(crate) enum Content {
    #[value(name = "application/octet-stream")]
    Bytes,
    #[value(name = "text/plain")]
    Text,
    #[value(name = "application/json")]
    Json,
}

impl Content {
    pub(crate) fn media_type(self) -> &'static str {
        match self {
            Self::Bytes => "application/octet-stream",
            Self::Text => "text/plain",
            Self::Json => "application/json",
        }
    }

    /// One message of `size` bytes.
    pub(crate) fn message(self, size: usize) -> Vec<u8> {
        let mut message = vec![b'x'; size];
        if self == Self::Json
            && let [first, .., last] = message.as_mut_slice()
        {
            (*first, *last) = (b'"', b'"');
        }
        message
    }
}

/// The longest of [`words`], with its space.
pub(crate) const WORD_BYTES_MAX: usize = 8;

/// `len` bytes of words from a small vocabulary, which gzip reduces about as much as prose. Reads
/// of one repeated byte would make compression look free.
pub(crate) fn words(len: usize) -> Vec<u8> {
    const VOCABULARY: u64 = 512;
    let hash = |number: u64| BuildHasherDefault::<DefaultHasher>::default().hash_one(number);
    let word = |position| {
        let bytes = hash(hash(position) % VOCABULARY).to_le_bytes();
        let letters = bytes.into_iter().take(3 + usize::from(bytes[7] % 5));
        letters.map(|byte| b'a' + byte % 26).chain([b' '])
    };
    (0..).flat_map(word).take(len).collect()
}

impl Load {
    /// Creates the streams. Returns one append or one batch for each.
    pub(crate) async fn prepare(
        &self,
        session: &Session,
        batch: Option<usize>,
    ) -> Result<Rc<[Vec<u8>]>, Failure> {
        let MessageSize(size) = self.size;
        if self.content_type == Content::Json && size < JSON_BYTES_MIN {
            let what = format!("--size {size} is too small for a JSON string");
            return Err(Failure::new(Exit::Usage, what));
        }
        Session::make_room(self.connections)?;
        let media_type = self.content_type.media_type();
        let names = session.create(self.streams, media_type).await?;
        let message = self.content_type.message(size);
        let target = &session.target;
        let request = |n| {
            let stream = target.stream(n);
            match batch {
                None => target.with_body("POST", &stream, media_type, &message),
                Some(count) => {
                    let path = target.part(&stream, "append-batch");
                    target.with_body("POST", &path, media_type, &frames(&message, count))
                }
            }
        };
        Ok(names.map(request).collect())
    }

    /// Bytes per message in offsets that count bytes.
    pub(crate) fn unit(&self) -> u64 {
        self.size.bytes() + u64::from(self.content_type == Content::Json)
    }

    /// Reads stream `n` completely, and compares its bytes.
    pub(crate) async fn read_back(
        &self,
        session: &Session,
        n: usize,
        checker: &Checker,
    ) -> Outcome {
        let sent = Instant::now();
        let mut connection = session.connect(SMALL_BUFFER).await?;
        let failed = |exit, why| Failure::new(exit, format!("cannot read a stream back: {why}"));
        let tail = timeout(RESPONSE_TIMEOUT, self.read_whole(&session.target, &mut connection, n))
            .await
            .map_err(|_elapsed| failed(Exit::Unavailable, "no response for 30 s".to_owned()))?
            .map_err(|error| failed(Exit::Failed, error.to_string()))?;
        checker.read_whole(n, tail, sent);
        Ok(())
    }

    async fn read_whole(
        &self,
        target: &Target,
        connection: &mut Connection,
        n: usize,
    ) -> io::Result<u64> {
        let (path, mut at) = (target.stream(n), 0);
        let message = self.content_type.message(self.size.0);
        loop {
            connection.send(&target.request("GET", &format!("{path}?offset={at:020}"))).await?;
            let head = connection.head().await?;
            let next = head.next_offset.as_deref().and_then(|next| next.parse().ok());
            let Some(next) = next.filter(|next| head.status == 200 && *next >= at) else {
                return Err(io::Error::other(format!("{} at offset {at}", head.unexpected())));
            };
            // A page can be the whole stream, so it is compared as it arrives.
            let mut comparison = Comparison::new(self.page(&message, next - at));
            let head = connection.body_to(head, |piece| comparison.push(piece)).await?;
            if !comparison.is_equal() {
                let what = format!("bytes {at} to {next} differ from the appended ones");
                return Err(io::Error::other(what));
            }
            if head.up_to_date {
                return Ok(next);
            }
            at = next;
        }
    }

    /// The parts of the expected body for a read of `len` bytes in offsets.
    fn page<'a>(&self, message: &'a [u8], len: u64) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let [open, separator, close] = match self.content_type {
            Content::Json => ["[", ",", "]"].map(str::as_bytes),
            Content::Bytes | Content::Text => [""; 3].map(str::as_bytes),
        };
        let messages = (0..len / self.unit()).flat_map(move |_| [separator, message]);
        iter::once(open).chain(messages.skip(1)).chain([close])
    }

    pub(crate) fn add_to(&self, report: &mut Report) {
        report.add("connections", self.connections);
        report.add("streams", self.streams);
        report.add("size", self.size.0);
        report.add("content_type", self.content_type.media_type());
    }
}

/// The body of a batch: `count` copies of `message`, each after its length (`protocol.md` §19).
pub(crate) fn frames(message: &[u8], count: usize) -> Vec<u8> {
    let len = u32::try_from(message.len()).expect("an append is far below 4 GiB");
    [len.to_be_bytes().as_slice(), message].concat().repeat(count)
}

/// Parses a count.
pub(crate) fn at_least_one(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(count) if (1..=COUNT_MAX).contains(&count) => Ok(count),
        _ => Err(format!("expected a whole number from 1 to {COUNT_MAX}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_and_counts_have_bounds() {
        assert_eq!("64KiB".parse(), Ok(MessageSize(64 << 10)));
        for text in ["0", "", "1025MiB", "64kb", "-1"] {
            assert!(text.parse::<MessageSize>().is_err(), "{text}");
        }
        assert_eq!(at_least_one("1"), Ok(1));
        for text in ["0", "", "1000000001", "1.5", "-1"] {
            assert!(at_least_one(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_json_message_is_json_of_exactly_its_size() {
        for size in [2, 3, 256] {
            let message = Content::Json.message(size);
            assert_eq!(message.len(), size);
            serde_json::from_slice::<String>(&message).expect("a string");
        }
    }

    #[test]
    fn batch_frames_are_length_prefixed() {
        assert_eq!(frames(b"ab", 2), b"\0\0\0\x02ab\0\0\0\x02ab");
    }
}
