//! Injects faults: changes requests before the server gets them, or responses before the check. The
//! check must detect each fault, otherwise it does not work.

use serde_json::{Value, json};

use crate::ask::Ask;
use crate::check::Answer;
use crate::json::elements;
use crate::model::{Deliveries, Settings};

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
    /// `incarnation` is ignored.
    NoIncarnation,
    /// `Stream-Imported` is ignored.
    NoImported,
    /// `Last-Event-ID` is ignored.
    NoLastEventId,
    /// Rules never act.
    NoRules,
    /// Rules do not wait for the grace of a snapshot.
    NoGrace,
    /// Buckets have no quota of bytes.
    NoQuota,
    /// A placeholder is not marked.
    NoPlaceholder,
    /// A claim does not report discarded messages.
    NoGapReport,
    /// Acks move no cursor.
    NoAcks,
    /// A seek to the oldest message goes to the tail.
    SeekToTail,
    /// A failed subscription is shown as active.
    AlwaysActive,
    /// The change feed omits deleted streams.
    NoDeletionInFeed,
    /// The change feed omits the streams that have left a filter.
    NoUnmatchedInFeed,
    /// Wake events after the first are lost.
    LostEvent,
    /// A wake event is appended twice.
    RepeatedEvent,
    /// Webhooks after the first are lost.
    LostWebhook,
    /// The appends of an atomic request with a producer are stored one by one.
    HalfStored,
    /// An editor may close a stream.
    EditorCloses,
    /// `Stream-Lease` is ignored.
    NoFence,
    /// A claim takes more streams than its limit.
    NoClaimLimit,
    /// Each wake is a first attempt.
    NoAttempts,
    /// The ack of a single wake sets no alarm.
    NoAlarms,
    /// A redaction leaves the last byte of a long range.
    ShorterRange,
    /// `keep_snapshots` is ignored.
    NoKeptSnapshots,
    /// The entity tag of a read stays the same after a redaction.
    TagWithoutRevision,
    /// A refusal does not say that a redaction is its cause.
    NoRedactedMember,
}

impl InjectedFault {
    /// The faults that cases on streams alone detect.
    pub const ALL: [Self; 23] = [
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
        Self::NoIncarnation,
        Self::NoImported,
        Self::NoLastEventId,
    ];

    /// The faults that need mixed cases.
    pub const MIXED: [Self; 14] = [
        Self::NoRules,
        Self::NoGrace,
        Self::NoQuota,
        Self::NoPlaceholder,
        Self::NoGapReport,
        Self::NoAcks,
        Self::SeekToTail,
        Self::AlwaysActive,
        Self::NoDeletionInFeed,
        Self::LostEvent,
        Self::RepeatedEvent,
        Self::LostWebhook,
        Self::HalfStored,
        Self::EditorCloses,
    ];

    /// The faults that need cases with pools.
    pub const POOLS: [Self; 4] =
        [Self::NoFence, Self::NoClaimLimit, Self::NoAttempts, Self::NoAlarms];

    /// The faults that need cases with redactions.
    pub const REDACTIONS: [Self; 4] = [
        Self::ShorterRange,
        Self::NoKeptSnapshots,
        Self::TagWithoutRevision,
        Self::NoRedactedMember,
    ];

    /// The faults that need cases with live lists.
    pub const LISTS: [Self; 1] = [Self::NoUnmatchedInFeed];

    /// Returns the settings that the server gets instead of the model's.
    pub fn settings(self, settings: Settings) -> Settings {
        match self {
            Self::NoGrace => Settings { snapshot_grace_ms: 0, ..settings },
            Self::NoQuota => Settings { bucket_bytes: None, ..settings },
            _ => settings,
        }
    }

    /// Changes the wakes before the check gets them.
    pub fn deliveries(self, sent: &mut Deliveries) {
        match self {
            Self::LostEvent => sent.events.retain(|(_, line)| line.contains("\"generation\":1,")),
            Self::RepeatedEvent => sent.events.extend(sent.events.last().cloned()),
            Self::LostWebhook => sent.webhooks.retain(|webhook| webhook.body["generation"] == 1),
            _ => {}
        }
    }

    /// Returns the request that the server gets instead of `ask`.
    pub fn request(self, ask: &Ask) -> Ask {
        let mut ask = ask.clone();
        let without = |ask: &mut Ask, start: &str| {
            ask.headers.retain(|(name, _)| !name.starts_with(start));
        };
        match self {
            Self::NoDeduplication => without(&mut ask, "Producer-"),
            Self::NoIncarnation => ask.query.retain(|(name, _)| *name != "incarnation"),
            Self::NoImported => without(&mut ask, "Stream-Imported"),
            Self::NoLastEventId => without(&mut ask, "Last-Event-ID"),
            Self::NoAcks => edit(&mut ask.body, "/acks", |acks| *acks = json!([])),
            Self::SeekToTail => edit(&mut ask.body, "/cursors/0/offset", |at| {
                if at == "oldest" {
                    *at = json!("now");
                }
            }),
            Self::HalfStored if String::from_utf8_lossy(&ask.body).contains("\"producer\"") => {
                edit(&mut ask.body, "/atomic", |is_atomic| *is_atomic = json!(false));
            }
            Self::EditorCloses if ask.header("stream-closed").is_some() => ask.is_of_editor = false,
            Self::NoFence => without(&mut ask, "Stream-Lease"),
            Self::NoAlarms => edit(&mut ask.body, "/acks/0/alarm_at_ms", |at| *at = Value::Null),
            Self::NoClaimLimit => edit(&mut ask.body, "/limit", |limit| {
                if limit == 1 {
                    *limit = json!(2);
                }
            }),
            Self::ShorterRange => edit(&mut ask.body, "/ranges/0/length", |length| {
                if let Some(bytes @ 2..) = length.as_u64() {
                    *length = json!(bytes - 1);
                }
            }),
            Self::NoKeptSnapshots => edit(&mut ask.body, "/keep_snapshots", |it| *it = json!([])),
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
            Self::NoPlaceholder => {
                answer.headers.retain(|(name, _)| !name.ends_with("placeholder"));
            }
            Self::NoGapReport if ask.resource.ends_with("/claim") => {
                edit(&mut answer.body, "/streams/0/discarded", |gap| *gap = Value::Null);
            }
            Self::NoAttempts => edit(&mut answer.body, "/wakes/0/attempt", |it| *it = json!(1)),
            Self::TagWithoutRevision if ask.method == "GET" => {
                for (_, tag) in answer.headers.iter_mut().filter(|(name, _)| *name == "etag") {
                    if let Some((start, rest)) = tag.split_once('.') {
                        *tag = format!("{start}{}", rest.trim_start_matches(char::is_alphanumeric));
                    }
                }
            }
            Self::NoRedactedMember => edit(&mut answer.body, "/redacted", |it| *it = Value::Null),
            Self::AlwaysActive => edit(&mut answer.body, "/status", |status| {
                if status == "failed" {
                    *status = json!("active");
                }
            }),
            Self::NoDeletionInFeed | Self::NoUnmatchedInFeed if ask.resource == "changes" => {
                let lost = if self == Self::NoDeletionInFeed { "Deleted" } else { "Unmatched" };
                edit(&mut answer.body, "/streams", |all| {
                    *all = elements(all).filter(|it| it["status"] != lost).cloned().collect();
                });
            }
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

/// Changes a member of a JSON body, if there is one.
fn edit(body: &mut Vec<u8>, pointer: &str, change: impl FnOnce(&mut Value)) {
    let mut json: Value = serde_json::from_slice(body).unwrap_or_default();
    if let Some(member) = json.pointer_mut(pointer) {
        change(member);
        *body = json.to_string().into_bytes();
    }
}

fn add_one(ask: &mut Ask, header: &str) {
    for (_, value) in ask.headers.iter_mut().filter(|(name, _)| *name == header) {
        if let Ok(number) = value.parse::<u64>() {
            *value = (number + 1).to_string();
        }
    }
}
