//! Injects faults: changes requests before the server gets them, or responses before the check. The
//! check must detect each fault, otherwise it does not work.

use crate::ask::Ask;
use crate::check::Answer;

/// The fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InjectedFault {
    /// Offsets in responses are too high by one.
    OffsetByOne,
    /// A producer's duplicate is appended again.
    NoDeduplication,
    /// `Stream-Seq` is ignored.
    NoSequence,
    /// `Stream-Record-Match` is ignored.
    NoRecordMatch,
    /// `If-Match` is ignored.
    NoIfMatch,
    /// `Stream-Expected-Offset` is ignored.
    NoExpectedOffset,
    /// `Stream-Snapshot-Match` is ignored.
    NoSnapshotMatch,
    /// A close has no effect.
    NoClose,
    /// `Stream-TTL` is one second longer.
    LongerTtl,
    /// Publishing on `/ds` discards nothing.
    NoTrim,
    /// A fork gets one sub-offset more than requested.
    LongerSubOffset,
    /// JSON arrays are not flattened: they arrive inside another array.
    NoFlattening,
    /// Duplicates get 200 instead of 204.
    WrongStatus,
    /// Error responses have a wrong code.
    WrongCode,
    /// A read ends a byte early.
    ShortBody,
    /// `Stream-Up-To-Date` is missing.
    NotUpToDate,
    /// Attributes are not replaced.
    NoAttributes,
    /// A listing includes the entry at the cursor.
    ListingFromCursor,
    /// A bootstrap has a wrong content type.
    BootstrapType,
    /// A delete has no effect.
    NoDelete,
}

impl InjectedFault {
    /// All faults.
    pub const ALL: [Self; 20] = [
        Self::OffsetByOne,
        Self::NoDeduplication,
        Self::NoSequence,
        Self::NoRecordMatch,
        Self::NoIfMatch,
        Self::NoExpectedOffset,
        Self::NoSnapshotMatch,
        Self::NoClose,
        Self::LongerTtl,
        Self::NoTrim,
        Self::LongerSubOffset,
        Self::NoFlattening,
        Self::WrongStatus,
        Self::WrongCode,
        Self::ShortBody,
        Self::NotUpToDate,
        Self::NoAttributes,
        Self::ListingFromCursor,
        Self::BootstrapType,
        Self::NoDelete,
    ];

    /// Returns the request that the server gets instead of `ask`.
    pub fn request(self, ask: &Ask) -> Ask {
        let mut ask = ask.clone();
        let without = |ask: &mut Ask, start: &str| {
            ask.headers.retain(|(name, _)| !name.starts_with(start));
        };
        match self {
            Self::NoDeduplication => without(&mut ask, "Producer-"),
            Self::NoSequence => without(&mut ask, "Stream-Seq"),
            Self::NoRecordMatch => without(&mut ask, "Stream-Record-Match"),
            Self::NoIfMatch => without(&mut ask, "If-Match"),
            Self::NoExpectedOffset => without(&mut ask, "Stream-Expected-Offset"),
            Self::NoSnapshotMatch => without(&mut ask, "Stream-Snapshot-Match"),
            Self::NoClose if !ask.body.is_empty() => without(&mut ask, "Stream-Closed"),
            Self::LongerTtl => add_one(&mut ask, "Stream-TTL"),
            Self::LongerSubOffset => add_one(&mut ask, "Stream-Fork-Sub-Offset"),
            Self::NoTrim if ask.surface == crate::ask::Surface::Ds => {
                ask.surface = crate::ask::Surface::Root;
            }
            Self::NoFlattening if ask.body.starts_with(b"[") && ask.resource.is_empty() => {
                ask.body = [b"[", &ask.body[..], b"]"].concat();
            }
            Self::NoAttributes if ask.resource == "attrs" => ask.method = "GET",
            Self::ListingFromCursor => {
                for (_, value) in ask.query.iter_mut().filter(|(name, _)| *name == "after") {
                    value.pop();
                }
            }
            Self::NoDelete if ask.method == "DELETE" && ask.resource.is_empty() => {
                ask.method = "HEAD";
            }
            _ => {}
        }
        ask
    }

    /// Returns the response that the check gets instead of `answer`.
    pub fn answer(self, ask: &Ask, mut answer: Answer) -> Answer {
        match self {
            Self::OffsetByOne => {
                for (_, value) in &mut answer.headers {
                    if value.len() == 20 && value.bytes().all(|byte| byte.is_ascii_digit()) {
                        let number: u64 = value.parse().unwrap_or(0);
                        *value = format!("{:020}", number + 1);
                    }
                }
            }
            Self::WrongStatus if answer.header("producer-seq").is_some() => answer.status = 200,
            Self::WrongCode => {
                let text = String::from_utf8_lossy(&answer.body).into_owned();
                answer.body = text.replace("STREAM_CLOSED", "STREAM_GONE").into_bytes();
            }
            Self::ShortBody if ask.method == "GET" && ask.resource.is_empty() => {
                answer.body.pop();
            }
            Self::NotUpToDate => answer.headers.retain(|(name, _)| *name != "stream-up-to-date"),
            Self::BootstrapType if ask.resource == "bootstrap" => {
                let text = String::from_utf8_lossy(&answer.body).into_owned();
                answer.body = text.replacen("application/", "text/", 1).into_bytes();
            }
            Self::NoDelete if ask.method == "DELETE" && ask.resource.is_empty() => {
                answer.status = if answer.status == 200 { 204 } else { answer.status };
                answer.headers.retain(|(name, _)| *name == "stream-incarnation");
            }
            _ => {}
        }
        answer
    }
}

fn add_one(ask: &mut Ask, header: &str) {
    for (_, value) in ask.headers.iter_mut().filter(|(name, _)| *name == header) {
        if let Ok(number) = value.parse::<u64>() {
            *value = (number + 1).to_string();
        }
    }
}
