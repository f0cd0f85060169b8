//! Creates or continues the copy of one stream, with its snapshot and settings.

use serde_json::{Value, json};

use super::messages::{Messages, NOT_A_BOUNDARY, conflict, failure};
use super::provenance::Provenance;
use crate::address::StreamAddress;
use crate::client::Client;
use crate::client::incarnation::without_revision;
use crate::client::snapshot::application_digest;
use crate::copy::differences::{Copied, Difference, Differences};
use crate::copy::original::{Original, Rules};
use crate::copy::stream_reader::{Location, StreamReader};
use crate::copy::stream_writer::{Route, StreamWriter};
use crate::failure::{Exit, Failure, Outcome, unless_missing};
use crate::json::media_type;
use crate::output::screen::say;
use crate::output::table::{Column, Kind};

pub(super) const COLUMNS: &[Column] = &[
    Column::new("stream", Kind::Text),
    Column::new("bytes", Kind::Number),
    Column::new("appended_bytes", Kind::Number),
    Column::new("closed", Kind::Text),
    Column::new("differences", Kind::JsonOnly),
];

/// Returns a row with [`COLUMNS`].
pub(super) fn run(
    source: &StreamReader<'_>,
    client: &Client,
    target: &StreamAddress,
    rules: Rules,
    has_source_moved: bool,
) -> Result<Copied<Value>, Failure> {
    let existing = unless_missing(StreamReader::open(client, Location::Headwater(target)))?;
    let name = target.to_string();
    let provenance = match &existing {
        Some(copy) if !has_source_moved => Provenance::of(copy, &name, source)?,
        _ => Provenance::Same,
    };
    if provenance == Provenance::Other {
        return Err(conflict(target, "it is the copy of a stream with another path").hint(
            "import this stream alone, with --as BUCKET/NAME; if both paths lead to the same \
             stream, add --source-moved",
        ));
    }
    let original = source.original();
    let copy = Copy { source, original: &original, existing: existing.as_ref(), target, rules };
    let mut writer = match &existing {
        Some(existing) => StreamWriter::resume(client, target, existing),
        None => StreamWriter::create(client, target, &original, None, None, Route::Client)?,
    };
    if !source.is_headwater() && !source.is_json() {
        writer.allow_cuts();
    }
    let before = writer.tail();
    let written = copy.write(&mut writer).inspect_err(|failure| {
        // No run could continue the copy of a source that has moved its unknown start.
        let is_stranded = failure.is_stale() && source.has_unknown_start();
        if existing.is_none() && (writer.tail() == before || is_stranded) {
            writer.remove_unless_grown();
        }
        let rule = existing.as_ref().and_then(StreamReader::retention_rule);
        if let Some(rule) = rule.filter(|_| !writer.has_rule()) {
            say(format_args!("{} is left without its retention rule: {rule}", target.printable()));
        }
    })?;
    if let Some(damage) = written.snapshot_damage {
        let why = format!("the copy has all but the snapshot: {}", damage.reason());
        return Err(failure(target, Exit::Corrupt, &why).hint("publish a new snapshot"));
    }
    if let Some(doubt) = provenance.doubt().filter(|_| writer.tail() > before) {
        say(format_args!(
            "warning: {} {doubt}, and was continued at offset {before:020} \
             because its content matches; check that this is the stream of its first import",
            target.printable()
        ));
    }
    let row = json!({
        "stream": name,
        "bytes": writer.tail() - existing.as_ref().map_or(before, StreamReader::retained),
        "appended_bytes": writer.tail() - before,
        "closed": source.is_closed(),
    });
    Ok(Copied { row, differences: copy.differences(&writer, &written)? })
}

struct Copy<'a> {
    source: &'a StreamReader<'a>,
    original: &'a Original,
    /// The copy, if it existed before this run.
    existing: Option<&'a StreamReader<'a>>,
    target: &'a StreamAddress,
    rules: Rules,
}

/// How a complete copy departs from its source.
struct Written {
    is_snapshot_omitted: bool,
    /// Why the source cannot send its snapshot.
    snapshot_damage: Option<Failure>,
    are_attributes_omitted: bool,
    is_compared: bool,
}

impl Copy<'_> {
    fn write(&self, writer: &mut StreamWriter<'_>) -> Result<Written, Failure> {
        if let Some(copy) = self.existing {
            self.check_can_continue(copy)?;
        }
        if self.source.is_headwater() {
            writer.copy_keys(self.source.keys()?, self.next_record())?;
        }
        self.messages().copy(writer)?;
        let mut snapshot_damage = None;
        let is_snapshot_omitted = match self.snapshot(writer) {
            // The rest is still saved, since the source may be about to lose it too.
            Err(failure) if failure.code() == Some("DATA_DAMAGED") => {
                snapshot_damage = Some(failure);
                true
            }
            // Only the snapshot has the state that the discarded messages had built.
            Err(failure) if self.lacks_beginning() => {
                let why = "the source's new snapshot is inside a message of the copy";
                let lacks_boundary = failure.code() == Some(NOT_A_BOUNDARY);
                return Err(if lacks_boundary { conflict(self.target, why) } else { failure });
            }
            published => self.omit_if_refused(published)?,
        };
        let are_attributes_omitted =
            self.omit_if_refused(self.attributes(writer))? || self.source.withholds_attributes();
        let is_compared = self.compare_again(writer)?;
        writer.finish(self.rule(), self.source.is_closed())?;
        Ok(Written { is_snapshot_omitted, snapshot_damage, are_attributes_omitted, is_compared })
    }

    /// The number of the first JSON message that the copy lacks.
    fn next_record(&self) -> u64 {
        let record = match self.existing {
            Some(copy) => copy.head.number("stream-record-next"),
            None => self.source.head.number("stream-record-first"),
        };
        record.as_u64().unwrap_or(0)
    }

    /// Reads the source again, unless its offsets have confirmed the first read. Returns false if
    /// it has discarded the copied messages meanwhile.
    fn compare_again(&self, writer: &StreamWriter<'_>) -> Result<bool, Failure> {
        if self.source.is_headwater() || self.source.has_confirmed_length() {
            return Ok(true);
        }
        let copy = writer.reader()?;
        Ok(unless_missing(self.messages().compare_again(&copy))?.is_some())
    }

    /// Whether the copy lacks messages that the source has discarded.
    fn lacks_beginning(&self) -> bool {
        self.source.is_trimmed() && self.existing.is_none_or(StreamReader::is_trimmed)
    }

    /// The messages of another server are usable without its extensions, so a refusal to read or
    /// store one of those is a warning. Returns whether `copied` is such a refusal.
    fn omit_if_refused(&self, copied: Outcome) -> Result<bool, Failure> {
        let Err(failure) = copied else { return Ok(false) };
        let is_lasting = failure.is_refusal() && !failure.is_transient() && !failure.is_stale();
        let is_copy_gone = failure.is_conflict() || failure.code() == Some("STREAM_NOT_FOUND");
        // An earlier run can have joined the bytes around the snapshot into one message.
        let lacks_boundary = failure.code() == Some(NOT_A_BOUNDARY);
        let can_omit = lacks_boundary || (is_lasting && !is_copy_gone);
        if self.source.is_headwater() || !can_omit {
            return Err(failure);
        }
        let name = self.target.printable();
        say(format_args!("warning: {name} lacks a part of its source: {}", failure.reason()));
        Ok(true)
    }

    fn messages(&self) -> Messages<'_> {
        Messages { source: self.source, existing: self.existing, target: self.target }
    }

    /// Fails unless `copy` may be a copy of the source. Its content is compared later.
    fn check_can_continue(&self, copy: &StreamReader<'_>) -> Outcome {
        let Self { source, target, .. } = *self;
        if !media_type(&copy.content_type).eq_ignore_ascii_case(media_type(&source.content_type)) {
            return Err(conflict(target, "it exists with another content type"));
        }
        if copy.pin.identity() == source.pin.identity() && source.pin.identity().is_some() {
            let hint = "--url names the server of the copy, and --as its name";
            return Err(conflict(target, "it is the source itself").hint(hint));
        }
        match copy.source_incarnation() {
            None => self.check_overlap(copy),
            known if known == source.pin.identity() => Ok(()),
            known if known == source.source_incarnation() => self.check_overlap(copy),
            // The source is a copy of the target, which gets the later messages back.
            _ if source.source_incarnation() == copy.pin.identity() => self.check_overlap(copy),
            Some(known)
                if source.is_headwater()
                    && source.pin.identity().map(without_revision)
                        == Some(without_revision(known)) =>
            {
                let why = "the source was redacted since, and this copy may still have the text";
                Err(conflict(target, why).hint(
                    "delete the copy, import the stream again, and run `headwater purge` at the \
                     server of the copy",
                ))
            }
            Some(_) => Err(conflict(
                target,
                "it is the copy of another stream, or the source was re-created or restored since",
            )),
        }
    }

    /// Only common messages can show that a copy which does not name its source has no gap.
    fn check_overlap(&self, copy: &StreamReader<'_>) -> Outcome {
        let tail = copy.tail().unwrap_or(0);
        let is_from_other_server = copy.is_imported() && !self.source.is_headwater();
        let is_aligned = is_from_other_server && !self.source.has_unknown_start();
        if tail > 0 && self.messages().common_start() >= tail && !is_aligned {
            let why = "it could have a gap: it shares no retained message with the source";
            return Err(conflict(self.target, why));
        }
        Ok(())
    }

    fn snapshot(&self, writer: &StreamWriter<'_>) -> Outcome {
        let Some(snapshot) = self.source.snapshot()? else { return Ok(()) };
        let offset = snapshot.offset;
        let visible = self.existing.and_then(StreamReader::snapshot_offset);
        if visible > Some(offset) {
            return Ok(());
        }
        // Only `/ds` replaces a snapshot at its offset, or makes one at offset 0 a template.
        let needs_ds = self.existing.is_some_and(|copy| {
            let is_other = application_digest(&copy.head) != Some(&snapshot.digest);
            (visible == Some(offset) && is_other) || (snapshot.offset == 0 && !copy.is_trimmed())
        });
        let trims =
            needs_ds && self.source.is_trimmed() && snapshot.offset == self.source.retained();
        let response = writer.publish(offset, &snapshot.content_type, trims, |call| {
            call.upload(|| self.source.snapshot_body(&snapshot), None)
        })?;
        if response.promised("stream-snapshot-digest")? != snapshot.digest {
            let why = "the copy of the snapshot has another digest";
            return Err(failure(self.target, Exit::Corrupt, why));
        }
        Ok(())
    }

    fn attributes(&self, writer: &StreamWriter<'_>) -> Outcome {
        let attributes = self.source.attributes()?;
        // Most other servers have no attributes, so the copy keeps those that its user has set.
        if (attributes.is_some() || self.source.is_headwater())
            && attributes != self.existing.map_or(Ok(None), StreamReader::attributes)?
        {
            writer.set_attributes(attributes.as_deref().unwrap_or(b"{}"))?;
        }
        Ok(())
    }

    /// Other servers have no rules, so the copy keeps one that its user has set.
    fn rule(&self) -> Option<&str> {
        if self.source.is_headwater() {
            self.original.rule_of_copy(self.rules)
        } else {
            self.existing?.retention_rule()
        }
    }

    fn differences(
        &self,
        writer: &StreamWriter<'_>,
        written: &Written,
    ) -> Result<Differences, Failure> {
        let Written { is_snapshot_omitted, are_attributes_omitted, is_compared, .. } = *written;
        let Self { source, original, .. } = *self;
        let (mut found, is_other) = (original.differences(self.rules), !source.is_headwater());
        found.add_if(is_other, Difference::OffsetsNew);
        found.add_if(!source.has_boundaries() || writer.has_cut(), Difference::BoundariesNew);
        found.add_if(writer.has_omitted_keys(), Difference::KeysOmitted);
        found.add_if(!is_compared, Difference::NotCompared);
        found.add_if(is_snapshot_omitted, Difference::SnapshotOmitted);
        found.add_if(are_attributes_omitted, Difference::AttributesOmitted);
        let lacks_mark = original.properties.is_imported && !writer.reader()?.is_imported();
        found.add_if(lacks_mark, Difference::OldOffsetsAccepted);
        let Some(copy) = self.existing else { return Ok(found) };
        let (rule, snapshot) = (copy.retention_rule(), copy.snapshot_offset());
        let lifetime = ["stream-ttl", "stream-expires-at"].map(|name| copy.head.header(name));
        let expected = [original.ttl.as_deref(), original.expiry_of_copy()];
        found.add_if(rule.is_some() && is_other, Difference::OwnRule);
        found.add_if(rule.is_some() && rule != self.rule(), Difference::RuleReplaced);
        found.add_if(lifetime != expected, Difference::OwnLifetime);
        found.add_if(snapshot > source.snapshot_offset(), Difference::OwnSnapshot);
        found.add_if(copy.is_closed() && !source.is_closed(), Difference::OwnClose);
        // A copy that has discarded less catches up by its rule. With a snapshot, the application
        // can have discarded more than the rule would.
        let catches_up =
            !original.has_snapshot && self.rule().is_some_and(|rule| rule.contains("max-"));
        let retained = copy.retained().cmp(&source.retained());
        let stays = retained.is_gt() || (retained.is_lt() && !catches_up);
        found.add_if(stays, Difference::OwnRetention);
        found.add_if(
            is_other && copy.retained() > 0 && copy.len() == Some(0),
            Difference::NotCompared,
        );
        Ok(found)
    }
}
