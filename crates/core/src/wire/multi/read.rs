//! The request of a multi-stream read (`protocol.md` §28.2), and how its streams share a page.

use std::collections::HashSet;

use serde::Deserialize;

use super::{Members, invalid_at, request, stream_name};
use crate::ids::{BucketId, Incarnation, StreamName};
use crate::invalid::{Invalid, code, shown};
use crate::position::{OffsetToken, ReadStart};
use crate::refusal::Refusal;
use crate::stream::condition::check_incarnation;
use crate::stream::read::{Start, StreamMetadata};
use crate::wire::incarnation;
use crate::wire::problem::Problem;
use crate::wire::query::{Live, parameters};

/// Where a client reads one stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamRead {
    /// The name of the stream.
    pub name: StreamName,
    /// Where to begin: a value of the parameter `offset`.
    pub offset: ReadStart,
    /// The only stream of this name that may be read.
    pub incarnation: Option<Incarnation>,
    /// The refusal of the offset by an imported stream, if it has the form of other servers.
    pub foreign_form: Option<Box<Invalid>>,
    /// The read fails if the stream has a snapshot, with which the client would rather begin.
    pub if_no_snapshot: bool,
}

impl StreamRead {
    /// The position at which this read of `stream` begins. It is a record only if storage has to
    /// find the exact one: see [`Self::tail_bytes`].
    pub fn start(&self, stream: &StreamMetadata) -> Result<Start, Refusal> {
        check_incarnation(self.incarnation, stream.incarnation())?;
        if let Some(foreign) = self.foreign_form.as_ref().filter(|_| stream.is_imported()) {
            return Err(Refusal::Invalid((**foreign).clone()));
        }
        if self.if_no_snapshot && stream.snapshot.is_some() {
            return Err(Refusal::SnapshotPrecondition(stream.snapshot.clone()));
        }
        match self.tail_bytes() {
            Some(count) if stream.byte_from_end(count).is_none() => Ok(Start::At(stream.retained)),
            _ => stream.start(Some(&self.offset)),
        }
    }

    /// The `N` of the offset `tail-N`, unless it is 0, which is the same as `now`.
    pub fn tail_bytes(&self) -> Option<u64> {
        match self.offset {
            ReadStart::TailBytes(count @ 1..) => Some(count),
            _ => None,
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Request {
    streams: Members<String, Position>,
}

#[derive(Deserialize)]
#[serde(
    untagged,
    expecting = "expected an offset as a string, or an object with offset and \
    incarnation"
)]
enum Position {
    Offset(String),
    Pinned(Pinned),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Pinned {
    offset: String,
    incarnation: Option<String>,
    #[serde(default)]
    if_no_snapshot: bool,
}

/// The parameter `live` of the text after `?`.
pub fn live(query: Option<&str>) -> Result<Option<Live>, Invalid> {
    let [live] = parameters(query, ["live"])?;
    live.as_deref().map(Live::parse).transpose()
}

/// Parses a body. `salt` is the one in incarnations.
pub fn parse_read(
    bucket: &BucketId,
    body: &[u8],
    salt: u64,
) -> Result<Vec<StreamRead>, Box<Problem>> {
    let Request { streams: Members(streams) } = request(body)?;
    let (streams, mut names) = (streams.checked("streams")?, HashSet::new());
    let reads = streams.iter().map(|(local, position)| {
        let read = if names.insert(local) {
            position.read(bucket, local, salt)
        } else {
            Err(Invalid::new(code::INVALID_REQUEST, "a stream must not be repeated"))
        };
        read.map_err(|bad| invalid_at(format_args!("streams[{}]", shown(local)), &bad))
    });
    reads.collect()
}

impl Position {
    fn read(&self, bucket: &BucketId, local: &str, salt: u64) -> Result<StreamRead, Invalid> {
        let (offset, incarnation) = match self {
            Self::Offset(offset) => (offset, None),
            Self::Pinned(Pinned { offset, incarnation, .. }) => (offset, incarnation.as_deref()),
        };
        Ok(StreamRead {
            name: stream_name(bucket, local)?,
            offset: ReadStart::parse_offset(offset)?,
            incarnation: incarnation.map(|text| incarnation::parse(text, salt)).transpose()?,
            foreign_form: OffsetToken::check_own_form(offset).err().map(Box::new),
            if_no_snapshot: matches!(self, Self::Pinned(Pinned { if_no_snapshot: true, .. })),
        })
    }
}

/// Divides `page` bytes among streams that have `unread` bytes each. All get an equal share, and
/// what a stream does not need goes to the others.
pub fn shares(unread: &[u64], page: u64) -> Vec<u64> {
    let mut ascending: Vec<usize> = (0..unread.len()).collect();
    ascending.sort_unstable_by_key(|index| unread[*index]);
    let (mut shares, mut left) = (vec![0; unread.len()], page);
    for (index, sharing) in ascending.into_iter().zip((1..=unread.len() as u64).rev()) {
        shares[index] = unread[index].min(left / sharing);
        left -= shares[index];
    }
    shares
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_stream_gets_all_its_bytes_or_at_least_an_equal_share(
            unread in vec(0_u64..5000, 1..40), page in 0_u64..50_000
        ) {
            let shares = shares(&unread, page);
            prop_assert_eq!(shares.iter().sum::<u64>(), page.min(unread.iter().sum()));
            for (share, needed) in shares.iter().zip(&unread) {
                let equal = page / unread.len() as u64;
                prop_assert!(share == needed || (equal..*needed).contains(share));
            }
        }
    }
}
