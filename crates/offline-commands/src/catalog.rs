//! Builds the list of streams from a scan, and checks the stored data for consistency.

use std::collections::{BTreeMap, HashMap, HashSet};

use headwater_core::access::KeyId;
use headwater_core::content::ContentType;
use headwater_core::entry::{Entry, Subject, SubscriptionChange};
use headwater_core::ids::{BlobId, ShardNo, StreamId, StreamName};
use headwater_core::state::{Digest, Snapshot, State, Stream};
use headwater_core::values::Placement;
use headwater_datadir::{
    Fact, Finding, FoundEntry, Part, Scanned, StreamRange, Value, Verdict, Watcher,
};
use headwater_engine::digest;
use headwater_format::blob::{parse_name, path as blob_path};

use super::{Report, id_text};

/// Further findings are only counted, unless one is more severe than all before it.
pub(super) const FINDINGS_MAX: usize = 10_000;

/// What a piece of intact data belongs to.
#[derive(Debug, Clone, Copy)]
pub(super) enum Intact {
    /// The messages of a stream.
    Messages(StreamRange),
    /// The next bytes of a snapshot body.
    Snapshot(BlobId),
}

/// Receives intact data.
type Sink<'a> = &'a mut dyn FnMut(Intact, &[u8]);

/// Receives metadata.
type FactSink<'a> = &'a mut dyn FnMut(Fact);

/// The streams of a data directory, as far as they can be reconstructed.
#[derive(Default)]
pub struct Streams {
    /// The shards by number, in the state that a start would recover.
    states: BTreeMap<u8, State>,
    /// All incarnations that were found, including ended ones.
    names: HashMap<StreamId, (StreamName, ContentType)>,
    /// Incarnations that have ended.
    ended: HashSet<StreamId>,
    /// The next stream counter in the image of each shard. A stream with a lower counter that is
    /// not in the image has ended.
    image_counters: HashMap<u8, u64>,
}

/// The visitor of a scan.
#[derive(Default)]
pub(super) struct Catalog<'a> {
    streams: Streams,
    findings: Vec<Finding>,
    more_findings: u64,
    worst: Option<Verdict>,
    reads_past_errors: bool,
    blobs: Blobs,
    on_fact: Option<FactSink<'a>>,
    sink: Option<Sink<'a>>,
}

/// The state of the check of snapshot bodies.
#[derive(Default)]
struct Blobs {
    /// The snapshots of all streams, collected when the first body is read.
    named: Option<HashMap<BlobId, (StreamId, Snapshot)>>,
    hasher: Option<(BlobId, blake3::Hasher)>,
    seen: HashSet<BlobId>,
}

impl Streams {
    /// All streams, including soft-deleted ones.
    pub fn all(&self) -> impl Iterator<Item = &Stream> {
        self.states.values().flat_map(State::streams)
    }

    /// Like [`Self::all`], without the streams of the audit log.
    pub fn of_clients(&self) -> impl Iterator<Item = &Stream> {
        self.all().filter(|stream| !stream.name.is_internal())
    }

    /// The stream with this id, unless it has ended.
    pub fn get(&self, id: StreamId) -> Option<&Stream> {
        self.states.get(&id.shard().0)?.stream(id)
    }

    /// The name and content type of an incarnation, including ended ones.
    pub fn known(&self, id: StreamId) -> Option<(&StreamName, &ContentType)> {
        self.names.get(&id).map(|(name, content)| (name, content))
    }

    /// The name of an incarnation, or its id if the name is lost.
    pub fn name_or_id(&self, id: StreamId) -> String {
        self.known(id).map_or_else(|| id_text(id), |(name, _)| name.key().to_owned())
    }

    /// All snapshots that have a file, with their streams.
    pub fn snapshots(&self) -> impl Iterator<Item = (StreamId, &Snapshot)> {
        self.all().filter_map(|stream| Some((stream.id, &**stream.application_snapshot()?)))
    }

    /// Where the buckets are. `None` before the first split.
    pub fn placement(&self) -> Option<&Placement> {
        self.states.get(&KeyId::shard().0)?.placement().map(AsRef::as_ref)
    }

    /// Whether its end is unknown: the image of its shard is missing, or the stream was never
    /// created.
    pub(super) fn is_lost(&self, id: StreamId) -> bool {
        let next = self.image_counters.get(&id.shard().0).copied().unwrap_or(0);
        self.get(id).is_none() && !self.ended.contains(&id) && id.counter() >= next
    }

    fn state(&mut self, shard: ShardNo) -> &mut State {
        self.states.entry(shard.0).or_insert_with(|| State::new(shard))
    }
}

impl<'a> Catalog<'a> {
    /// A catalog that reports metadata to `on_fact`.
    pub(super) fn with_sink(on_fact: FactSink<'a>) -> Self {
        Self { on_fact: Some(on_fact), ..Self::default() }
    }

    /// A catalog that passes intact data to `sink`.
    pub(super) fn saving(sink: Sink<'a>) -> Self {
        Self { sink: Some(sink), ..Self::default() }
    }

    /// Makes the scan go on after an error of the disk.
    pub(super) fn reading_past_errors(self) -> Self {
        Self { reads_past_errors: true, ..self }
    }

    /// Completes the report. `whole` says whether a whole directory was scanned.
    pub(super) fn finish(mut self, scanned: Scanned, whole: bool) -> Report {
        if whole {
            self.verify_blobs();
        }
        let Self { streams, findings, more_findings, .. } = self;
        Report { findings, more_findings, scanned, streams }
    }

    fn named(&mut self) -> &HashMap<BlobId, (StreamId, Snapshot)> {
        let streams = &self.streams;
        self.blobs.named.get_or_insert_with(|| {
            let all = streams.snapshots();
            all.map(|(id, snapshot)| (snapshot.blob, (id, snapshot.clone()))).collect()
        })
    }

    /// Checks that each body exists that a stream refers to.
    fn verify_blobs(&mut self) {
        let named: Vec<_> = self.named().keys().copied().collect();
        for id in named {
            if !self.blobs.seen.contains(&id) {
                let detail = "the snapshot of a stream is missing";
                self.finding(Finding::new(Verdict::Damage, Part::Blob, &blob_path(id), 0, detail));
            }
        }
    }

    /// Adds the stream to a finding about a snapshot body. Only a body without a stream may be an
    /// unfinished upload.
    fn attribute(&mut self, finding: &mut Finding) {
        let id = finding.at.path.rsplit_once('/').and_then(|(_, name)| parse_name(name));
        let Some((stream, _)) = id.and_then(|id| self.named().get(&id)) else { return };
        finding.streams = vec![*stream];
        if finding.verdict == Verdict::Torn {
            finding.verdict = Verdict::Damage;
        }
    }

    fn learn(&mut self, entry: &Entry) {
        match entry {
            Entry::Created(created) => {
                let known = (created.name.clone(), created.content.clone());
                self.streams.names.insert(created.id, known);
            }
            Entry::Removed { id } => {
                self.streams.ended.insert(*id);
            }
            _ => {}
        }
    }
}

impl Watcher for Catalog<'_> {
    fn finding(&mut self, mut finding: Finding) {
        if finding.part == Part::Blob {
            self.attribute(&mut finding);
        }
        let is_worst = Some(finding.verdict) > self.worst;
        self.worst = self.worst.max(Some(finding.verdict));
        if self.findings.len() < FINDINGS_MAX || is_worst {
            self.findings.push(finding);
        } else {
            self.more_findings += 1;
        }
    }

    fn reads_past_errors(&self) -> bool {
        self.reads_past_errors
    }

    fn image(&mut self, shard: ShardNo, named: bool, image: &[u8]) -> Result<(), String> {
        let state = State::from_image(image).map_err(|damaged| damaged.what.to_owned())?;
        if state.shard() != shard {
            return Err("the image of another shard".to_owned());
        }
        for stream in state.streams() {
            let known = (stream.name.clone(), stream.content.clone());
            self.streams.names.insert(stream.id, known);
        }
        // Without a manifest, it is unknown which entries an image covers.
        if named {
            self.streams.image_counters.insert(shard.0, state.next_counter());
            self.streams.states.insert(shard.0, state);
        }
        Ok(())
    }

    fn entry(&mut self, seen: FoundEntry<'_>) -> Result<(), String> {
        let entry = Entry::decode(seen.meta).map_err(|damaged| damaged.what.to_owned())?;
        if entry.shard() != seen.shard {
            return Err("an entry of another shard".to_owned());
        }
        if let Some(on_fact) = &mut self.on_fact {
            on_fact(entry_fact(&entry, &seen));
        }
        self.learn(&entry);
        if !seen.is_saved {
            self.streams.state(seen.shard).apply(&entry);
        }
        Ok(())
    }

    fn bytes(&mut self, piece: StreamRange, bytes: &[u8]) {
        if let Some(sink) = &mut self.sink {
            sink(Intact::Messages(piece), bytes);
        }
    }

    fn blob(&mut self, id: BlobId, bytes: &[u8]) {
        if self.blobs.hasher.as_ref().is_none_or(|(hashed, _)| *hashed != id) {
            let Some((_, snapshot)) = self.named().get(&id) else { return };
            let hasher = digest::start(&snapshot.content);
            self.blobs.hasher = Some((id, hasher));
        }
        if let Some((_, hasher)) = &mut self.blobs.hasher {
            hasher.update(bytes);
            if let Some(sink) = &mut self.sink {
                sink(Intact::Snapshot(id), bytes);
            }
        }
    }

    fn blob_end(&mut self, id: BlobId, len: Option<u64>) {
        self.blobs.seen.insert(id);
        if len == Some(0) {
            self.blob(id, &[]);
        }
        let hashed = self.blobs.hasher.take().filter(|(hashed, _)| *hashed == id);
        let Some((stream, snapshot)) = self.named().get(&id).cloned() else { return };
        let (Some((_, hasher)), Some(len)) = (hashed, len) else { return };
        let digest = Digest(*hasher.finalize().as_bytes());
        if (digest, len) != (snapshot.digest, snapshot.len) {
            let detail = "the digest of the snapshot differs from the published one";
            let finding = Finding::new(Verdict::Damage, Part::Blob, &blob_path(id), 0, detail);
            self.finding(finding.concerning([stream]));
        }
    }

    fn fact(&mut self, fact: &dyn Fn() -> Fact) {
        if let Some(on_fact) = &mut self.on_fact {
            on_fact(fact());
        }
    }
}

/// The description of an entry for `inspect`.
fn entry_fact(entry: &Entry, seen: &FoundEntry<'_>) -> Fact {
    let mut fields = vec![
        ("kind", Value::Text(kind(entry).into())),
        ("lsn", Value::Number(seen.lsn.0)),
        ("shard", Value::Number(seen.shard.0.into())),
    ];
    let text = |text: &str| Value::Text(text.to_owned().into());
    fields.extend(match entry.subject() {
        Subject::Stream(id) => Some(("stream", Value::Stream(id))),
        Subject::Bucket(bucket) => Some(("name", text(bucket.as_str()))),
        Subject::Listing(name) => Some(("name", text(name.key()))),
        Subject::Subscription(name) => Some(("name", text(&name.to_string()))),
        Subject::Keys | Subject::Clock => None,
    });
    match entry {
        Entry::Created(created) => fields.push(("name", text(created.name.key()))),
        Entry::ForkAdded { fork, .. } | Entry::ForkReleased { fork, .. } => {
            fields.push(("fork", Value::Stream(*fork)));
        }
        Entry::ClockStepped(step) => {
            fields.push(("node_time_ms", Value::Number(step.node.0)));
            fields.push(("wall_clock_ms", Value::Number(step.wall.0)));
        }
        Entry::KeyCreated(key) => fields.push(("key", text(&key.id.to_string()))),
        Entry::KeyRevoked { id } => fields.push(("key", text(&id.to_string()))),
        _ => {}
    }
    if let Some(data) = seen.data {
        fields.push(("offset", Value::Number(data.offset.0)));
        fields.push(("record", Value::Number(data.record.0)));
        fields.push(("messages", Value::Number(data.lens.count())));
        fields.push(("len", Value::Number(data.payload_len)));
    }
    Fact { what: "entry", at: 0, fields }
}

/// The name of an entry's kind in the output of `inspect`. `docs/format.md` describes the kinds.
fn kind(entry: &Entry) -> &'static str {
    match entry {
        Entry::BucketCreated { .. } => "bucket created",
        Entry::BucketDeleted { .. } => "bucket deleted",
        Entry::Listed { .. } => "listed",
        Entry::ListedAsSoftDeleted { .. } => "held",
        Entry::Unlisted { .. } => "unlisted",
        Entry::Created(_) => "created",
        Entry::Appended(_) => "appended",
        Entry::ProducerForgotten { .. } => "producer forgotten",
        Entry::SoftDeleted { .. } => "hidden",
        Entry::Expired { .. } => "expired",
        Entry::Removed { .. } => "removed",
        Entry::ForkAdded { .. } => "fork added",
        Entry::ForkReleased { .. } => "fork released",
        Entry::Published { .. } => "published",
        Entry::Retained { .. } => "retained",
        Entry::Renewed { .. } => "renewed",
        Entry::AttributesSet { .. } => "attributes set",
        Entry::KeyCreated(_) => "key created",
        Entry::KeyRevoked { .. } => "key revoked",
        Entry::ClockStepped(_) => "clock stepped",
        Entry::NoOp => "no-op",
        Entry::PlacementSet(_) => "placement set",
        Entry::PropertiesSet { .. } => "provenance set",
        Entry::RuleSet { .. } => "rule set",
        Entry::DefaultRuleSet { .. } => "default rule set",
        Entry::Trimmed { .. } => "trimmed",
        Entry::Redacted(_) => "redacted",
        Entry::LimitsSet { .. } => "limits set",
        Entry::UsageAdded { .. } => "usage added",
        Entry::WebhookKeyAdded(_) => "webhook key added",
        Entry::Subscription(_, change) => match **change {
            SubscriptionChange::Created(_) => "subscription created",
            SubscriptionChange::Updated(_) => "subscription updated",
            SubscriptionChange::Deleted => "subscription deleted",
            SubscriptionChange::Linked(_) => "linked",
            SubscriptionChange::Unlinked(_) => "unlinked",
            SubscriptionChange::CursorsSet(_) => "cursors set",
            SubscriptionChange::CursorRemoved(_) => "cursor removed",
            SubscriptionChange::Progressed(_) => "progressed",
            SubscriptionChange::Announced(_) => "announced",
            SubscriptionChange::LeasesBegun(_) => "leases begun",
            SubscriptionChange::LeasesEnded(_) => "leases ended",
            SubscriptionChange::AlarmsSet(_) => "alarms set",
        },
    }
}
