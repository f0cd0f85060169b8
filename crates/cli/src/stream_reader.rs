//! Reads a whole stream from a server, for `import` and `export`.

mod page;

use std::io::Read;

use ureq::http::Method;

use crate::address::StreamAddress;
use crate::client::{Answer, Call, Client, Payload};
use crate::failure::{Failure, Outcome};
use crate::hint::Subject;
use crate::read::EARLIEST;
use crate::{json, retry, snapshot};

/// Where a stream is on its server.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Location<'a> {
    Headwater(&'a StreamAddress),
    /// A path on another server of the base protocol. Its offsets can have any form.
    Other(&'a str),
}

/// A stream, with its metadata at the time it was opened.
pub(crate) struct StreamReader<'a> {
    client: &'a Client,
    location: Location<'a>,
    pub(crate) head: Answer,
    pub(crate) content_type: String,
}

/// A snapshot of the application.
pub(crate) struct Snapshot {
    pub(crate) offset: u64,
    pub(crate) digest: String,
    pub(crate) content_type: String,
}

/// Retries of a page while the server is unavailable: about half a minute.
const RETRIES_MAX: u64 = 10;
/// Maximum attributes, far above the server's limit.
const ATTRIBUTES_BYTES_MAX: u64 = 1 << 20;

impl<'a> StreamReader<'a> {
    pub(crate) fn open(client: &'a Client, location: Location<'a>) -> Result<Self, Failure> {
        let head = retry::while_rate_limited(|| {
            location.call(client, Method::HEAD, None).send(Payload::none())
        })?;
        let content_type = head.promised("content-type")?.to_owned();
        Ok(Self { client, location, head, content_type })
    }

    pub(crate) fn is_json(&self) -> bool {
        json::is_json(&self.content_type)
    }

    /// The number of discarded bytes.
    pub(crate) fn retained(&self) -> u64 {
        self.position("stream-retained-offset").unwrap_or(0)
    }

    /// The number of readable bytes, if the offsets of the server show it.
    pub(crate) fn len(&self) -> Option<u64> {
        self.position("stream-next-offset")?.checked_sub(self.retained())
    }

    pub(crate) fn retention_rule(&self) -> Option<&str> {
        self.extension("stream-retention")
    }

    /// The attributes as JSON text, unless there are none.
    pub(crate) fn attributes(&self) -> Result<Option<Vec<u8>>, Failure> {
        let Location::Headwater(_) = self.location else { return Ok(None) };
        let text = self.resource(&Method::GET, "attrs")?.into_bytes(ATTRIBUTES_BYTES_MAX)?;
        Ok(Some(text).filter(|text| text != b"{}"))
    }

    pub(crate) fn snapshot(&self) -> Result<Option<Snapshot>, Failure> {
        let offset = self.position("stream-snapshot-offset");
        let Some((offset, digest)) = offset.zip(snapshot::application_digest(&self.head)) else {
            return Ok(None);
        };
        let head = self.resource(&Method::HEAD, &format!("snapshot/{offset}"))?;
        let content_type = head.promised("content-type")?.to_owned();
        Ok(Some(Snapshot { offset, digest: digest.to_owned(), content_type }))
    }

    pub(crate) fn snapshot_body(&self, snapshot: &Snapshot) -> Result<Box<dyn Read>, Failure> {
        let answer = self.resource(&Method::GET, &format!("snapshot/{}", snapshot.offset))?;
        Ok(Box::new(answer.into_reader()))
    }

    /// Calls `each` once for each message from `offset` on, by default from the first readable
    /// one. It reads at least up to where the stream ended when it was opened.
    pub(crate) fn each_message(
        &self,
        offset: Option<u64>,
        mut each: impl FnMut(&[u8]) -> Outcome,
    ) -> Outcome {
        let offset = offset.or(self.position("stream-retained-offset"));
        let mut next = Some(offset.map_or(EARLIEST.to_owned(), |offset| format!("{offset:020}")));
        // Bytes from the start of the page that `each` has got, also before a broken connection.
        let mut passed = 0_usize;
        while let Some(offset) = next {
            next = retry::while_unavailable(Some(RETRIES_MAX), || {
                let (mut read, mut is_refused) = (0, false);
                let next = self.page(&offset, &mut |message| {
                    let new = message.get(passed - read..).unwrap_or_default();
                    read += message.len();
                    passed += new.len();
                    if new.is_empty() {
                        Ok(())
                    } else {
                        each(new).inspect_err(|_| is_refused = true)
                    }
                });
                if next.is_ok() {
                    passed -= read;
                }
                // A failure of `each` is not retried.
                if is_refused { Ok(next) } else { next.map(Ok) }
            })??;
        }
        Ok(())
    }

    /// Reads the page at `offset`. Returns the offset of the next page, if one is needed.
    fn page(&self, offset: &str, each: page::Each<'_>) -> Result<Option<String>, Failure> {
        let has_frames = matches!(self.location, Location::Headwater(_));
        let answer = retry::while_rate_limited(|| {
            let call = self.location.call(self.client, Method::GET, None).query("offset", offset);
            call.header_if("accept", has_frames.then_some(page::FRAMES)).send(Payload::none())
        })?;
        let next = answer.promised("stream-next-offset")?.to_owned();
        let end = self.head.promised("stream-next-offset")?;
        // Writers can be faster than this reader, which then is never up to date.
        let is_last =
            answer.flag("stream-up-to-date") || (next.len() == end.len() && next.as_str() >= end);
        if next == offset && !is_last {
            let why = format_args!("the server returned no progress at offset {next}");
            return Err(answer.nonsense(why));
        }
        match (has_frames, self.is_json()) {
            (true, _) => page::frames(answer, each)?,
            (false, true) => page::array(answer, each)?,
            (false, false) => page::pieces(answer, each)?,
        }
        Ok((!is_last).then_some(next))
    }

    fn resource(&self, method: &Method, name: &str) -> Result<Answer, Failure> {
        retry::while_rate_limited(|| {
            self.location.call(self.client, method.clone(), Some(name)).send(Payload::none())
        })
    }

    /// A header whose meaning is known for Headwater only.
    fn extension(&self, name: &str) -> Option<&str> {
        self.head.header(name).filter(|_| matches!(self.location, Location::Headwater(_)))
    }

    fn position(&self, name: &str) -> Option<u64> {
        self.extension(name)?.parse().ok()
    }
}

impl Location<'_> {
    fn call<'c>(self, client: &'c Client, method: Method, resource: Option<&str>) -> Call<'c> {
        match self {
            Self::Headwater(stream) => {
                let path = resource.map_or_else(|| stream.path(), |name| stream.sub_path(name));
                client.stream_call(method, path, stream, format_args!("read {stream}"))
            }
            Self::Other(path) => {
                client.call(method, path.to_owned(), Subject::default(), format!("read {path}"))
            }
        }
    }
}
