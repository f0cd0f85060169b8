//! What the core answered, as text.

use headwater_core::command::{AppendReceipt, CreateReceipt, Receipt};
use headwater_core::ids::{Offset, RecordRange};
use headwater_core::refusal::Refusal;
use headwater_core::state::{Life, Snapshot};
use headwater_core::stream::read::StreamMetadata;
use headwater_core::values::ProducerSeq;

use crate::world::{Message, Outcome};

/// The words for all receipts, as [`receipt_word`] gives them.
pub(super) const RECEIPTS: [&str; 13] = [
    "done",
    "nothing to do",
    "bucket created",
    "stream created",
    "stream exists",
    "appended",
    "append repeated",
    "published",
    "publish repeated",
    "retained",
    "retention repeated",
    "redacted",
    "redaction repeated",
];

pub(super) fn receipt_word(receipt: &Receipt, wrote: bool) -> &'static str {
    match receipt {
        Receipt::Done if wrote => "done",
        Receipt::Done => "nothing to do",
        Receipt::BucketCreated { .. } => "bucket created",
        Receipt::Created(created) if created.fresh => "stream created",
        Receipt::Created(_) => "stream exists",
        Receipt::Appended(appended) if appended.repeated => "append repeated",
        Receipt::Appended(_) => "appended",
        Receipt::Published(_) if wrote => "published",
        Receipt::Published(_) => "publish repeated",
        Receipt::Retained { .. } if wrote => "retained",
        Receipt::Retained { .. } => "retention repeated",
        Receipt::Redacted(_) if wrote => "redacted",
        Receipt::Redacted(_) => "redaction repeated",
    }
}

pub(super) fn outcome(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Wrote(receipt) => self::receipt(receipt, "ok"),
        Outcome::Repeated(receipt) => self::receipt(receipt, "again"),
        Outcome::Refused(refusal) => self::refusal(refusal),
    }
}

fn receipt(receipt: &Receipt, word: &str) -> String {
    match receipt {
        Receipt::Done => word.to_owned(),
        Receipt::BucketCreated { at } => format!("{word} created_at_ms={}", at.0),
        Receipt::Created(created) => self::created(created),
        Receipt::Appended(appended) => self::appended(appended, word),
        Receipt::Published(published) => format!(
            "{word} {} tail={} retained={}",
            snapshot(&published.snapshot),
            published.tail.0,
            published.retained.0
        ),
        Receipt::Retained { retained } => format!("{word} retained={}", retained.0),
        Receipt::Redacted(streams) => {
            let revised = streams.iter().map(|(name, it)| (name.key(), it.revision.number()));
            let mut words: Vec<_> = revised.map(|(name, no)| format!("{name}={no}")).collect();
            words.sort();
            format!("{word} {}", words.join(" "))
        }
    }
}

fn created(created: &CreateReceipt) -> String {
    let status = if created.fresh { 201 } else { 200 };
    let closed = if created.closed { " closed" } else { "" };
    let producer =
        created.producer.map(|ProducerSeq { epoch, seq }| format!(" epoch={epoch} seq={seq}"));
    let producer = producer.unwrap_or_default();
    format!(
        "{status} type={} tail={} records={}{producer}{closed}",
        created.content.as_str(),
        created.tail.0,
        range(created.records)
    )
}

fn appended(appended: &AppendReceipt, word: &str) -> String {
    let mut parts = vec![word.to_owned(), format!("next={}", appended.next_offset.0)];
    parts.extend(appended.records.map(|records| format!("records={}", range(records))));
    parts.extend(
        appended.producer.map(|ProducerSeq { epoch, seq }| format!("epoch={epoch} seq={seq}")),
    );
    parts.extend(appended.closed.then(|| "closed".to_owned()));
    parts.join(" ")
}

fn range(RecordRange { start: from, next: to }: RecordRange) -> String {
    format!("{from}..{to}")
}

pub(super) fn snapshot(snapshot: &Snapshot) -> String {
    let digest = snapshot.digest.to_string();
    format!(
        "snapshot={} digest={} type={}",
        snapshot.offset.0,
        &digest[..8],
        snapshot.content.as_str()
    )
}

pub(super) fn refusal(refusal: &Refusal) -> String {
    let code = refusal.code();
    let metadata = match refusal {
        Refusal::Trimmed { retained, tail, snapshot, .. } => {
            format!(
                " retained={} tail={} {}",
                retained.0,
                tail.0,
                place(snapshot.as_ref().map(|it| it.offset))
            )
        }
        Refusal::RecordMismatch { next, tail, .. } => format!(" next={next} tail={}", tail.0),
        Refusal::Retention { retained, .. } => format!(" retained={}", retained.0),
        Refusal::SnapshotSuperseded { visible, retained, tail } => {
            format!(" retained={} tail={} snapshot={}", retained.0, tail.0, visible.offset.0)
        }
        _ => refusal.limit().map_or(String::new(), |limit| format!(" limit={limit}")),
    };
    format!("{} {}{metadata}\n    {refusal}", code.status.as_u16(), code.code)
}

fn place(snapshot: Option<Offset>) -> String {
    snapshot.map_or("snapshot=none".to_owned(), |offset| format!("snapshot={}", offset.0))
}

pub(super) fn metadata(metadata: &StreamMetadata) -> String {
    let state = if metadata.closed { "closed" } else { "open" };
    let mut lines = vec![
        format!(
            "{state} type={} {} created={} written={}",
            metadata.content.as_str(),
            life(&metadata.life),
            metadata.created_at.0,
            metadata.written_at.0
        ),
        format!(
            "tail={} retained={} records={}",
            metadata.tail.0,
            metadata.retained.0,
            range(RecordRange { start: metadata.first, next: metadata.next })
        ),
    ];
    if metadata.is_trimmed && metadata.retained == Offset::ZERO {
        lines.push("begins with its snapshot".to_owned());
    }
    lines.extend(metadata.snapshot.as_deref().map(snapshot));
    lines.extend(metadata.rule.as_ref().map(|rule| format!("rule {}", rule.0)));
    let attributes = metadata.attributes.as_ref();
    lines.extend(attributes.map(|json| format!("attributes {}", String::from_utf8_lossy(json))));
    lines.join("\n")
}

fn life(life: &Life) -> String {
    match life {
        Life::Endless => "endless".to_owned(),
        Life::Ttl { window, inherited, .. } => format!("ttl={window} inherited={inherited}"),
        Life::Until { at, inherited } => format!("until={} inherited={inherited}", at.as_str()),
    }
}

pub(super) fn messages(messages: &[Message]) -> Vec<String> {
    let line = |message: &Message| {
        let text = String::from_utf8_lossy(&message.bytes);
        format!("{} #{} {text}", message.offset.0, message.record)
    };
    messages.iter().map(line).collect()
}
