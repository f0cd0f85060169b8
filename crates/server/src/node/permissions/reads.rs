//! The permissions of a read of many streams. Its route checks only that the request may read some
//! stream of the bucket, so the handler can read a stream only as a [`CheckedRead`].

use headwater_core::access::{Action, Subject};
use headwater_core::refusal::Refusal;
use headwater_core::wire::multi::StreamRead;

use super::Permissions;
use crate::http::Failure;

/// The read of one stream, whose permission was checked.
pub(crate) struct CheckedRead {
    read: StreamRead,
    denial: Option<Failure>,
}

impl Permissions<'_> {
    /// Checks each read. `check_bucket` fails if the bucket was replaced during the wait for its
    /// scope streams.
    pub(crate) async fn reads(
        self,
        reads: Vec<StreamRead>,
        check_bucket: impl FnOnce() -> Result<(), Refusal>,
    ) -> Result<impl Iterator<Item = CheckedRead>, Failure> {
        let unread = self.unread_bucket(Action::Read, reads.iter().map(|read| &read.name));
        self.read_for(unread).await?;
        check_bucket()?;
        Ok(reads.into_iter().map(move |read| {
            let denial = self.check(Action::Read, Subject::Stream(&read.name)).err();
            CheckedRead { read, denial }
        }))
    }
}

impl CheckedRead {
    /// The read, and its denial if it is not permitted.
    pub(crate) fn into_parts(self) -> (StreamRead, Option<Failure>) {
        (self.read, self.denial)
    }
}
