//! `PUT {stream}`: create a stream, or confirm that it exists with the same configuration
//! (`protocol.md` §5).

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::content::{ContentType, Mode};
use crate::decision::{Body, CreateReceipt, Data, Decision, Logged, Receipt, Undecided};
use crate::entry::{Appended, Created, Effects, Entry, Redacted};
use crate::ids::{Boundary, Offset, Record, RecordRange, Revision, StreamId, StreamName};
use crate::invalid::{Invalid, code};
use crate::json::{self, Messages};
use crate::lifetime::Lifetime;
use crate::refusal::Refusal;
use crate::retention_rule::RetentionRule;
use crate::state::{Life, Now, ProducerStamp, State, Stream, View};
use crate::stream::append;
use crate::stream::fork::{Fork, Inherited};
use crate::stream::producer::{self, Verdict};
use crate::stream::{attributes, delete};
use crate::values::{ProducerSeq, Properties};

/// The command.
#[derive(Debug, Clone)]
pub struct Create {
    /// The name of the new stream.
    pub name: StreamName,
    /// `Content-Type`, if there was one.
    pub content: Option<ContentType>,
    /// The first content of the stream.
    pub body: Body,
    /// `Stream-TTL` or `Stream-Expires-At`, `Stream-Retention` and `Stream-Attrs`.
    pub settings: NewStream,
    /// The headers that the stream keeps as they are.
    pub properties: Properties,
    /// `Stream-Closed: true`.
    pub closed: bool,
    /// The `Stream-Fork…` headers.
    pub fork: Option<Fork>,
    /// `Stream-Start-Offset` and `Stream-Start-Record` of a copy. A fork has none.
    pub copy_start: Option<Boundary>,
    /// The headers that an append can have.
    pub demands: Demands,
}

/// The settings that both `PUT` and a multi-stream append can give a new stream.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct NewStream {
    /// When it expires.
    pub lifetime: Option<Lifetime>,
    /// Its retention rule. Without one, it usually gets the default of its bucket.
    pub rule: Option<RetentionRule>,
    /// A JSON object, already checked.
    pub attributes: Option<Bytes>,
}

/// The append headers of a create. They apply to the first content, as on an append. A create with
/// such a header and a body is refused if the stream has the content of another request.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Demands {
    /// The `Producer-*` headers.
    pub producer: Option<ProducerStamp>,
    /// `Stream-Seq`.
    pub stream_seq: Option<Bytes>,
    /// `Stream-Record-Match`.
    pub record_match: Option<u64>,
    /// `Stream-Expected-Offset`.
    pub expected_offset: Option<Offset>,
}

impl Create {
    /// The creation of an empty, open stream, as by a `PUT` without headers.
    pub fn new(name: StreamName) -> Self {
        Self {
            name,
            content: None,
            body: Body::Empty,
            settings: NewStream::default(),
            properties: Properties::default(),
            closed: false,
            fork: None,
            copy_start: None,
            demands: Demands::default(),
        }
    }

    pub(crate) fn decide(&self, view: &View<'_>, now: Now) -> Result<Decision, Undecided> {
        self.decide_after(0, view, now)
    }

    /// Decides for a group whose earlier entries create `created` streams in the same shard.
    pub(crate) fn decide_after(
        &self,
        created: u64,
        view: &View<'_>,
        now: Now,
    ) -> Result<Decision, Undecided> {
        let shard = view.shard(self.name.shard())?;
        let mut group = Vec::new();
        match shard.find(&self.name) {
            Some(stream) if stream.is_soft_deleted() => return Err(Refusal::StreamHeld.into()),
            Some(stream) if !stream.expired(now) => return self.decide_existing(stream, now),
            Some(expired) if expired.has_forks() => return Err(Refusal::StreamHeld.into()),
            Some(expired) => group = delete::end(view, expired)?,
            None => {}
        }
        self.check_name().map_err(Refusal::from)?;
        let bucket = self.name.bucket();
        let default_rule = view.shard(bucket.shard())?.bucket(&bucket)?.default_rule;
        let inherited = match &self.fork {
            Some(fork) => fork.inherit(view, self.content.as_ref(), now)?,
            None => Inherited::at(self.copy_start, self.content.clone().unwrap_or_default()),
        };
        // The source may have declined this very rule to keep its messages.
        let declines_default = inherited.source_lacks_rule
            && self.fork.as_ref().is_some_and(|fork| fork.source.bucket() == bucket);
        let rule = self.settings.rule.or((!declines_default).then_some(default_rule));
        let id = StreamId::new(shard.shard, shard.next_stream + created);
        let properties = Properties {
            is_imported: self.properties.is_imported || inherited.is_imported,
            // A fork of a copy is no copy of the same source.
            copy_of: self.properties.copy_of.clone(),
        };
        let masks = Redacted::inherited(id, inherited.masks.clone());
        let (begun, receipt) = self.begin(id, inherited, now)?;
        group.extend(begun.into_iter().flatten());
        group.extend(masks.map(Logged::from));
        if properties != Properties::default() {
            group.push(Entry::PropertiesSet { id, properties: Arc::new(properties) }.into());
        }
        let rule = rule.and_then(RetentionRule::non_empty);
        group.extend(rule.map(|rule| Entry::RuleSet { id, rule }.into()));
        Ok(Decision::Write(group, Receipt::Created(receipt)))
    }

    /// The official clients put subscriptions at `__ds/subscriptions/…` below their base URL. If
    /// that URL is longer than `/v1/stream`, their request would create a stream, and never wake
    /// anybody. A copy may have such a name, since its source has.
    fn check_name(&self) -> Result<(), Invalid> {
        let is_subscription =
            self.name.bucket_str().is_empty() && self.name.key().contains("/__ds/subscriptions/");
        if !is_subscription || self.properties != Properties::default() {
            return Ok(());
        }
        let detail = "a new stream's path must not contain /__ds/subscriptions/. To create a \
            subscription, let the client's base URL end with /v1/stream, without a service id";
        Err(Invalid::new(code::INVALID_STREAM_ID, detail))
    }

    /// Decides for an existing stream. A create never changes one.
    fn decide_existing(&self, stream: &Stream, now: Now) -> Result<Decision, Undecided> {
        let Demands { producer, stream_seq, record_match, expected_offset } = &self.demands;
        if let Some(stamp) = producer.as_ref().filter(|_| self.writes())
            && let Verdict::Repeat(state) = producer::judge(stream, stamp, None, now)?
        {
            let mut receipt = CreateReceipt::of(stream);
            receipt.producer = Some(ProducerSeq { epoch: state.epoch, seq: state.seq });
            if stamp.seq == state.seq {
                receipt.records = state.last;
            }
            return Ok(Decision::Repeat(Receipt::Created(receipt)));
        }
        self.check_same(stream)?;
        append::check_offset(*expected_offset, stream.tail)?;
        append::check_order(stream, stream_seq.as_ref())?;
        append::check_record(*record_match, &stream.content, stream.end(), Some(stream))?;
        if self.body.stored_bytes() > 0 && self.demands != Demands::default() {
            return Err(Refusal::StreamDiffers { part: "first content".into() }.into());
        }
        Ok(Decision::Repeat(Receipt::Created(CreateReceipt::of(stream))))
    }

    /// Whether the request has anything that an append could do.
    fn writes(&self) -> bool {
        self.body.stored_bytes() > 0 || self.closed
    }

    /// Checks that the stream has the requested configuration.
    fn check_same(&self, stream: &Stream) -> Result<(), Refusal> {
        let NewStream { lifetime, rule, attributes: asked_attributes } = &self.settings;
        // These say where the messages came from, so a repeated create may differ in them.
        let Properties { is_imported: _, copy_of: _ } = self.properties;
        let same_type = match (&self.content, &self.fork) {
            (Some(content), _) => content.same_media_type(&stream.content),
            (None, Some(_)) => true,
            // A plain create without a content type requests the default one.
            (None, None) => ContentType::default().same_media_type(&stream.content),
        };
        let same_origin = match (&self.fork, stream.origin()) {
            (None, None) => true,
            (Some(fork), Some(origin)) => fork.asks_for(origin),
            _ => false,
        };
        let attributes = stream.attributes().map_or(&b"{}"[..], |json| json);
        let parts = [
            ("Content-Type", same_type),
            ("lifetime", stream.life().was_asked_as(lifetime.as_ref())),
            ("Stream-Closed state", self.closed == stream.closed()),
            ("origin as a fork", same_origin),
            ("Stream-Retention", rule.is_none_or(|asked| asked == stream.rule())),
            // Other members may have been added since, such as the summary of a state.
            (
                "Stream-Attrs",
                asked_attributes.as_ref().is_none_or(|asked| json::has_members(attributes, asked)),
            ),
        ];
        match parts.into_iter().find(|(_, same)| !same) {
            Some((part, _)) => Err(Refusal::StreamDiffers { part: part.into() }),
            None => Ok(()),
        }
    }

    /// The entries that create the stream, on all shards that they affect.
    fn begin(
        &self,
        id: StreamId,
        inherited: Inherited,
        now: Now,
    ) -> Result<([Option<Logged>; 5], CreateReceipt), Refusal> {
        let (start, content) = (inherited.start, &inherited.content);
        append::check_offset(self.demands.expected_offset, start.offset)?;
        append::check_record(self.demands.record_match, content, start, None)?;
        let piece = inherited.piece.clone().map(Messages::one).unwrap_or_default();
        let body = self.messages(content)?;
        // If the append has headers to remember, the first content is an append entry of its own.
        let (first, appended) = if self.demands.leave_a_mark() && self.writes() {
            let place = start.plus(piece.bytes.len() as u64, piece.count());
            (piece, Some(self.append(id, place, body, content, now)?))
        } else {
            (piece.followed_by(&body), None)
        };
        let (bytes, count) = (first.bytes.len() as u64, first.count());
        let end = appended.as_ref().map_or(start.plus(bytes, count), |(_, end)| *end);
        // Without content, nothing is stored of the producer.
        let producer = self.demands.producer.as_ref().filter(|_| self.writes());
        let receipt = CreateReceipt {
            fresh: true,
            id,
            revision: Revision::ORIGINAL,
            content: content.clone(),
            tail: end.offset,
            closed: self.closed,
            records: RecordRange { start: start.record, next: end.record },
            producer: producer.map(|stamp| ProducerSeq { epoch: stamp.epoch, seq: stamp.seq }),
        };
        let added = inherited.origin.as_ref().map(|origin| Entry::ForkAdded {
            source: origin.source_id,
            fork: id,
            inherited: inherited.retained.offset..start.offset,
        });
        let trimmed = inherited.trim(id, now.node);
        let data = Data::of(id, start, first, content, now);
        let closed = self.closed && appended.is_none();
        let created = Created { closed, bytes, count, ..self.empty(id, inherited, now) };
        let created = Logged { entry: Entry::Created(Box::new(created)), data };
        let listed = Entry::Listed { name: self.name.clone() };
        let appended = appended.map(|(appended, _)| appended);
        let (added, trimmed) = (added.map(Logged::from), trimmed.map(Logged::from));
        let group = [Some(created), Some(listed.into()), added, trimmed, appended];
        Ok((group, receipt))
    }

    /// The entry that creates the stream open and without content.
    pub(crate) fn empty(&self, id: StreamId, inherited: Inherited, now: Now) -> Created {
        let NewStream { lifetime, attributes, .. } = &self.settings;
        let Inherited { content, start, retained, origin, snapshot, .. } = inherited;
        let life = match lifetime {
            None => inherited.life,
            Some(Lifetime::Ttl(window)) => Life::ttl(*window, now.node, false),
            Some(Lifetime::ExpiresAt(at)) => Life::Until { at: at.clone(), inherited: false },
        };
        Created {
            id,
            name: self.name.clone(),
            content,
            at: now.node,
            life,
            closed: false,
            attributes: attributes.clone().filter(|json| !attributes::is_empty(json)),
            start,
            retained,
            bytes: 0,
            count: 0,
            origin,
            snapshot,
        }
    }

    /// The first content as an append, and the position after it.
    fn append(
        &self,
        id: StreamId,
        place: Boundary,
        messages: Messages,
        content: &ContentType,
        now: Now,
    ) -> Result<(Logged, Boundary), Refusal> {
        let Demands { producer, stream_seq, .. } = &self.demands;
        if let Some(stamp) = producer {
            producer::judge_first(stamp)?;
        }
        let (bytes, count) = (messages.bytes.len() as u64, messages.count());
        let entry = Entry::Appended(Appended {
            id,
            at: now.node,
            bytes,
            count,
            producer: producer.clone(),
            evicted: None,
            stream_seq: stream_seq.clone(),
            close: self.closed,
            is_restored: false,
        });
        let end = place.plus(bytes, count);
        Ok((Logged { entry, data: Data::of(id, place, messages, content, now) }, end))
    }

    /// The messages of the body. A fork can inherit a JSON content type that the request does not
    /// name.
    fn messages(&self, content: &ContentType) -> Result<Messages, Refusal> {
        match &self.body {
            Body::Empty => Ok(Messages::default()),
            Body::Message(bytes) if content.mode() == Mode::Json => {
                json::split(bytes).map_err(Refusal::Json)
            }
            Body::Message(bytes) => Ok(Messages::one(bytes.clone())),
            Body::Frames(messages) => Ok(messages.clone()),
            Body::Json(parsed) => parsed.clone().map_err(Refusal::Json),
        }
    }
}

impl Demands {
    /// Whether the stream has to remember any of these headers.
    fn leave_a_mark(&self) -> bool {
        self.producer.is_some() || self.stream_seq.is_some()
    }
}

impl CreateReceipt {
    /// The answer if the stream exists with the requested configuration.
    fn of(stream: &Stream) -> Self {
        Self {
            fresh: false,
            id: stream.id,
            revision: stream.revision(),
            content: stream.content.clone(),
            tail: stream.tail,
            closed: stream.closed(),
            records: RecordRange { start: stream.next(), next: stream.next() },
            producer: None,
        }
    }
}

impl Life {
    /// Whether the creating request had the same lifetime as this one. An inherited lifetime counts
    /// as not requested.
    fn was_asked_as(&self, asked: Option<&Lifetime>) -> bool {
        match (self, asked) {
            (Self::Ttl { window, inherited: false, .. }, Some(Lifetime::Ttl(asked))) => {
                window == asked
            }
            (Self::Until { at, inherited: false }, Some(Lifetime::ExpiresAt(asked))) => at == asked,
            (Self::Ttl { inherited: false, .. } | Self::Until { inherited: false, .. }, _) => false,
            (Self::Endless | Self::Ttl { .. } | Self::Until { .. }, asked) => asked.is_none(),
        }
    }
}

impl State {
    pub(crate) fn apply_properties_set(
        &mut self,
        id: StreamId,
        properties: &Arc<Properties>,
    ) -> Effects {
        if let Some(stream) = self.streams.get_mut(id) {
            stream.change_rare(|rare| rare.properties = Some(Arc::clone(properties)));
        }
        Effects::default()
    }

    pub(crate) fn apply_created(&mut self, created: &Created) -> Effects {
        let Created { id, at, .. } = *created;
        let mut stream = Stream::new(id, created.name.clone(), created.content.clone(), at);
        let Boundary { offset, record } = created.start;
        stream.end_at(offset.plus(created.bytes), Record(record.0 + created.count));
        if created.closed {
            stream.close();
        }
        stream.live_for(created.life.clone());
        if let Some(snapshot) = &created.snapshot {
            stream.set_snapshot(snapshot, at);
        }
        stream.set_attributes(created.attributes.as_ref());
        if created.origin.is_some() {
            stream.change_rare(|rare| rare.origin.clone_from(&created.origin));
        }
        if offset > Offset::ZERO && created.origin.is_none() && created.retained == created.start {
            stream.change_rare(|rare| rare.unmetered_bytes = offset.0);
        }
        stream.retain(created.retained);
        let effects = Effects {
            timed: (created.life != Life::Endless).then_some(created.id),
            blob_used: created.snapshot.as_ref().and_then(|snapshot| snapshot.stored_blob()),
            ..Effects::default()
        };
        self.streams.insert(stream);
        self.next_stream = self.next_stream.max(created.id.counter() + 1);
        effects
    }
}
