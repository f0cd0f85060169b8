//! The streams and followers of one connection, and the entries that it gets for them.

use std::collections::HashMap;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use headwater_raw_json::RawJson;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::inbox::{Inbox, News};
use crate::error::{HeadwaterError, Result};
use crate::message::Message;
use crate::page::Batch;
use crate::response;

pub(crate) const MAX_STREAMS: usize = 1000;
/// After so many entries for streams without a follower, the connection is opened again.
const MAX_UNWANTED_ENTRIES: usize = 8;

#[derive(Default)]
pub(super) struct Roster {
    streams: HashMap<String, Followed>,
    members: usize,
    unwanted_entries: usize,
    /// Whether a stream is missing from the open request.
    lacks_stream: bool,
    pub(super) is_failing: bool,
}

#[derive(Default)]
struct Followed {
    /// Where its next entry begins. `None` while the open request does not have the stream.
    position: Option<u64>,
    incarnation: Option<String>,
    members: Vec<Member>,
}

pub(super) struct Member {
    pub(super) offset: u64,
    pub(super) inbox: Arc<Inbox>,
    /// Whether it has no limit on retries.
    pub(super) is_patient: bool,
}

/// What a response or an event says about one stream.
pub(crate) struct Entry {
    pub(crate) stream: String,
    /// `None` after a failure.
    pub(crate) batch: Option<Batch>,
}

#[derive(Deserialize)]
struct Answer<'a> {
    #[serde(borrow)]
    streams: Vec<RawEntry<'a>>,
}

#[derive(Deserialize)]
pub(crate) struct RawEntry<'a> {
    stream: String,
    status: u16,
    #[serde(borrow)]
    messages: Vec<RawJson<&'a str>>,
    #[serde(default)]
    times: Vec<Option<u64>>,
    record_next: Option<u64>,
    next_offset: Option<String>,
    incarnation: Option<String>,
    encoding: Option<String>,
    #[serde(default)]
    up_to_date: bool,
    #[serde(default)]
    closed: bool,
}

impl Entry {
    pub(crate) fn parse_all(json: &[u8]) -> Result<Vec<Self>> {
        let Answer { streams } = response::json(json)?;
        streams.into_iter().map(Self::decode).collect()
    }

    pub(crate) fn decode(raw: RawEntry<'_>) -> Result<Self> {
        let RawEntry { stream, status, up_to_date, closed, .. } = raw;
        let Some(offset) = raw.next_offset.filter(|_| status == 200) else {
            return Ok(Self { stream, batch: None });
        };
        let decode = |&RawJson(text): &RawJson<&str>| {
            if raw.encoding.is_none() {
                return Ok(text.into());
            }
            let text: String = response::json(text.as_bytes())?;
            STANDARD.decode(text).map(Message).map_err(HeadwaterError::bad_connection)
        };
        let messages = raw.messages.iter().map(decode).collect::<Result<_>>()?;
        let record = raw.record_next.and_then(|next| next.checked_sub(raw.messages.len() as u64));
        let empty = Batch::empty(offset, raw.incarnation);
        let batch = Batch { messages, times: raw.times, up_to_date, closed, record, ..empty };
        Ok(Self { stream, batch: Some(batch) })
    }

    pub(super) fn has_news(&self) -> bool {
        self.batch.as_ref().is_none_or(|batch| batch.closed || !batch.messages.is_empty())
    }
}

impl Roster {
    pub(super) fn has(&self, name: &str) -> bool {
        self.streams.contains_key(name)
    }

    pub(super) fn has_room(&self) -> bool {
        self.streams.len() < MAX_STREAMS
    }

    pub(super) fn is_empty(&self) -> bool {
        self.members == 0
    }

    pub(super) fn len(&self) -> usize {
        self.streams.len()
    }

    /// Whether the open request should be replaced.
    pub(super) fn is_outdated(&self) -> bool {
        self.lacks_stream || self.unwanted_entries >= MAX_UNWANTED_ENTRIES
    }

    pub(super) fn add(&mut self, name: &str, incarnation: Option<&str>, member: Member) {
        let followed = self.streams.entry(name.to_owned()).or_default();
        let fits = followed.incarnation.as_deref() == incarnation
            && followed.position.is_none_or(|position| position <= member.offset);
        if !fits {
            if !followed.members.is_empty() {
                return member.inbox.end(News::Released);
            }
            followed.position = None;
            followed.incarnation = incarnation.map(str::to_owned);
        }
        followed.members.push(member);
        self.lacks_stream |= followed.position.is_none();
        self.members += 1;
    }

    pub(super) fn remove(&mut self, name: &str, inbox: &Arc<Inbox>) {
        if let Some(followed) = self.streams.get_mut(name) {
            let left = followed.members.extract_if(.., |it| Arc::ptr_eq(&it.inbox, inbox));
            self.members -= left.count();
        }
    }

    /// Takes the selected members off the connection.
    pub(super) fn release(&mut self, select: impl Fn(&Member) -> bool, news: impl Fn() -> News) {
        for followed in self.streams.values_mut() {
            for member in followed.members.extract_if(.., |member| select(member)) {
                member.inbox.end(news());
                self.members -= 1;
            }
        }
    }

    /// The body of the next request. Each stream begins at the lowest offset of its members.
    pub(super) fn begin_request(&mut self) -> Value {
        (self.lacks_stream, self.unwanted_entries) = (false, 0);
        let mut streams = Map::new();
        self.streams.retain(|name, followed| {
            followed.position = followed.members.iter().map(|member| member.offset).min();
            let Some(position) = followed.position else { return false };
            let mut start = json!({ "offset": format!("{position:020}") });
            if let Some(incarnation) = &followed.incarnation {
                start["incarnation"] = incarnation.as_str().into();
            }
            streams.insert(name.clone(), start);
            true
        });
        json!({ "streams": streams })
    }

    pub(super) fn deliver(&mut self, entries: Vec<Entry>) {
        self.is_failing = false;
        for Entry { stream, batch } in entries.into_iter().filter(Entry::has_news) {
            let Some(followed) = self.streams.get_mut(&stream) else { continue };
            let before = followed.members.len();
            followed.deliver(batch);
            self.members -= before - followed.members.len();
            self.unwanted_entries += usize::from(before == 0);
        }
    }
}

impl Followed {
    fn deliver(&mut self, mut batch: Option<Batch>) {
        let Some(start) = self.position else { return };
        let end = batch.as_ref().and_then(|batch| batch.offset.parse::<u64>().ok());
        // The server sends nothing more for a stream that has failed or is closed.
        self.position = end.filter(|_| batch.as_ref().is_some_and(|batch| !batch.closed));
        let (is_open, mut left) = (self.position.is_some(), self.members.len());
        self.members.retain_mut(|member| {
            left -= 1;
            let stays = match end {
                Some(end) if member.offset == start => {
                    member.offset = end;
                    let own = if left == 0 { batch.take() } else { batch.clone() };
                    own.is_some_and(|batch| member.inbox.put(batch))
                }
                // The follower has got these messages with its own request.
                Some(end) => member.offset >= end,
                None => false,
            };
            if !(stays && is_open) {
                member.inbox.end(News::Released);
            }
            stays && is_open
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_of_a_shared_connection_may_have_the_name_that_serde_json_reserves() {
        let message = r#"[{"$serde_json::private::RawValue": "{}"}]"#;
        let entry =
            format!(r#"{{"stream":"a","status":200,"messages":[{message}],"next_offset":"43"}}"#);
        let mut entries =
            Entry::parse_all(format!(r#"{{"streams":[{entry}]}}"#).as_bytes()).unwrap();
        assert_eq!(entries.remove(0).batch.unwrap().messages, [message.into()]);
    }
}
