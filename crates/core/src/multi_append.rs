//! A multi-stream append (`protocol.md` §28.1): appends to streams of one bucket, decided in order
//! by the rules of a single append or create. Their entries are one group, so a crash keeps all of
//! them or none.

mod repetition;

use std::collections::HashMap;
use std::ops::Range;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use self::repetition::partial_repetition;
use crate::command::{Body, Command, Decision, Logged, Receipt, Undecided, View};
use crate::entry::Entry;
use crate::ids::{BucketId, SHARD_COUNT, ShardNo, StreamName};
use crate::refusal::Refusal;
use crate::state::{Now, State};
use crate::stream::append::Append;
use crate::stream::attributes::{self, ATTRIBUTES_BYTES_MAX};
use crate::stream::condition::Conditions;
pub use crate::stream::create::NewStream;
use crate::stream::create::{Create, Demands};
use crate::values::{LeaseName, Properties};

/// The appends of one request.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct MultiAppend {
    /// The bucket of all streams, or the base namespace.
    pub bucket: BucketId,
    /// In the order in which they are decided. A stream may have several.
    pub appends: Vec<StreamAppend>,
    /// Whether one refusal refuses all.
    pub is_atomic: bool,
    /// `Stream-Lease`, which covers all appends.
    pub lease: Option<Box<LeaseName>>,
}

/// One append of a [`MultiAppend`].
#[derive(Debug, Clone)]
pub struct StreamAppend {
    name: StreamName,
    shard: ShardNo,
    /// The append with its conditions.
    command: Command,
    /// What is decided instead if the stream is missing.
    create: Option<Box<Create>>,
    /// A JSON object with the attributes that change if the append is stored.
    attrs: Option<Bytes>,
}

/// What earlier appends of a group add to their bucket, for the quotas.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Growth {
    /// Created streams.
    pub streams: u64,
    /// Stored bytes.
    pub bytes: u64,
}

/// Returns the refusal of a write by a quota. Its arguments are the stream, whether the write
/// creates it, the entries of the write, and the growth before it.
pub type QuotaCheck<'a> = &'a dyn Fn(&StreamName, bool, &[Logged], Growth) -> Option<Refusal>;

/// The decision on several appends.
#[derive(Debug, Clone, PartialEq)]
pub enum MultiDecision {
    /// The entries to log as one group, if there are any, and the result of each append.
    Write(Vec<Logged>, Vec<Result<Receipt, Refusal>>),
    /// The append with this index refuses an atomic request.
    Refuse(usize, Refusal),
}

impl StreamAppend {
    /// With `new`, the append creates its stream if that is missing, unless it names an
    /// incarnation.
    pub fn new(append: Append, conditions: Conditions, new: Option<NewStream>) -> Self {
        let create = new.filter(|_| conditions.incarnation.is_none()).map(|new| {
            Box::new(Create {
                name: append.name.clone(),
                content: append.content.clone(),
                body: append.body.clone(),
                settings: new,
                // An append makes no copy. A property that it can set has to come with `new`.
                properties: Properties { is_imported: false, copy_of: None },
                closed: append.close,
                fork: None,
                copy_start: None,
                demands: Demands {
                    producer: append.producer.clone(),
                    stream_seq: append.stream_seq.clone(),
                    record_match: append.record_match,
                    expected_offset: conditions.expected_offset,
                },
            })
        });
        let (name, shard) = (append.name.clone(), append.name.shard());
        Self {
            name,
            shard,
            command: Command::Append(append).only_if(conditions),
            create,
            attrs: None,
        }
    }

    /// The same append, which also sets the top-level members of the JSON object `attrs`.
    #[must_use]
    pub fn with_attrs(self, attrs: Option<Bytes>) -> Self {
        Self { attrs, ..self }
    }

    /// See [`Self::with_attrs`].
    pub fn attrs(&self) -> Option<&Bytes> {
        self.attrs.as_ref()
    }

    /// The most bytes of users' data that it logs. A small change logs all attributes.
    pub fn logged_bytes_max(&self) -> usize {
        self.append().body.stored_bytes() + self.attrs.as_ref().map_or(0, |_| ATTRIBUTES_BYTES_MAX)
    }

    /// The name of its stream.
    pub fn name(&self) -> &StreamName {
        &self.name
    }

    /// The shard of its stream.
    pub fn shard(&self) -> ShardNo {
        self.shard
    }

    /// Whether it creates its stream if that is missing.
    pub fn may_create(&self) -> bool {
        self.create.is_some()
    }

    /// The append without its conditions.
    pub fn append(&self) -> &Append {
        match self.command.unconditional() {
            Command::Append(append) => append,
            _ => unreachable!("the constructor takes an append"),
        }
    }

    /// The other arguments of [`Self::new`].
    pub(crate) fn options(&self) -> (Option<&Conditions>, Option<&NewStream>) {
        let conditions = match &self.command {
            Command::If(conditional) => Some(&conditional.conditions),
            _ => None,
        };
        (conditions, self.create.as_deref().map(|create| &create.settings))
    }

    /// The create, if the append has nothing else to do. It is then decided like `PUT`, even for an
    /// existing stream.
    fn create_only(&self) -> Option<&Create> {
        self.create.as_deref().filter(|create| create.body == Body::Empty && !create.closed)
    }
}

/// Decides `appends` in order, each as if the accepted ones before it were applied. The error is a
/// shard that `view` lacks.
pub fn decide(
    appends: &[StreamAppend],
    is_atomic: bool,
    view: &View<'_>,
    now: Now,
    over_quota: QuotaCheck<'_>,
) -> Result<MultiDecision, ShardNo> {
    let mut draft = Draft {
        appends,
        view,
        now,
        over_quota,
        group: Vec::with_capacity(appends.len()),
        created: [0; SHARD_COUNT],
        growth: Growth::default(),
    };
    let mut streams: HashMap<&StreamName, Changed> = HashMap::with_capacity(appends.len());
    let mut results = Vec::with_capacity(appends.len());
    for (index, append) in appends.iter().enumerate() {
        let result = match draft.add(append, streams.entry(&append.name).or_default()) {
            Ok(receipt) => Ok(receipt),
            Err(Undecided::Refuse(refusal)) if is_atomic => {
                return Ok(MultiDecision::Refuse(index, refusal));
            }
            Err(Undecided::Refuse(refusal)) => Err(refusal),
            Err(Undecided::Widen(shard)) => return Err(shard),
            Err(Undecided::Stale) => unreachable!("appends and plain creates need no evidence"),
        };
        results.push(result);
    }
    if is_atomic && let Some(index) = partial_repetition(appends, &results) {
        return Ok(MultiDecision::Refuse(index, Refusal::AtomicRepetition));
    }
    Ok(MultiDecision::Write(draft.group, results))
}

/// Entries that are decided, but not applied yet.
struct Draft<'a> {
    appends: &'a [StreamAppend],
    view: &'a View<'a>,
    now: Now,
    over_quota: QuotaCheck<'a>,
    group: Vec<Logged>,
    /// For each shard, the number of streams that the group creates in it.
    created: [u64; SHARD_COUNT],
    growth: Growth,
}

/// What the group changes in one stream.
#[derive(Default)]
struct Changed {
    /// A shard with a copy of this stream only. It is made for the second append to the stream.
    copy: Option<Box<State>>,
    /// The entries of the group that the copy lacks.
    unapplied: Range<usize>,
}

impl Draft<'_> {
    fn add(&mut self, append: &StreamAppend, changed: &mut Changed) -> Result<Receipt, Undecided> {
        let (mut entries, receipt) = match self.decide(append, changed)? {
            Decision::Repeat(receipt) => return Ok(receipt),
            Decision::Write(entries, receipt) => (entries, receipt),
        };
        let creates = matches!(receipt, Receipt::Created(_));
        // No quota refuses a close, but its attributes may need memory.
        let exempt = if !creates && append.append().is_close_only() { entries.len() } else { 0 };
        if let Some(attrs) = &append.attrs {
            entries
                .extend(self.set_attributes(append, attrs, &receipt, changed)?.map(Logged::from));
        }
        if exempt < entries.len()
            && let Some(refusal) =
                (self.over_quota)(&append.name, creates, &entries[exempt..], self.growth)
        {
            return Err(refusal.into());
        }
        self.growth.streams += u64::from(creates);
        self.growth.bytes += append.append().body.stored_bytes() as u64;
        self.created[append.shard.index()] += u64::from(creates);
        let start = self.group.len();
        self.group.extend(entries);
        changed.unapplied = start..self.group.len();
        Ok(receipt)
    }

    /// The entry for the `attrs` of an append that was just decided with `receipt`.
    fn set_attributes(
        &self,
        append: &StreamAppend,
        attrs: &[u8],
        receipt: &Receipt,
        changed: &Changed,
    ) -> Result<Option<Entry>, Undecided> {
        let (id, present) = if let Receipt::Created(created) = receipt {
            (created.id, append.create.as_ref().and_then(|it| it.settings.attributes.as_ref()))
        } else {
            let state = changed.copy.as_deref().unwrap_or(self.view.shard(append.shard)?);
            let stream = state.live(&append.name, self.now)?;
            // Attributes can sum up messages that have been redacted since.
            append.options().0.map_or(Ok(()), |conditions| conditions.check_incarnation(stream))?;
            (stream.id, stream.attributes())
        };
        Ok(attributes::merged((id, &append.name), present, attrs, self.now)
            .map_err(Refusal::from)?)
    }

    fn decide(&self, append: &StreamAppend, changed: &mut Changed) -> Result<Decision, Undecided> {
        let (shard, now) = (self.view.shard(append.shard)?, self.now);
        let state = if changed.copy.is_some() || !changed.unapplied.is_empty() {
            changed.state(shard, &append.name, self)
        } else if let Some(create) = &append.create
            && shard.live(&append.name, now).is_err()
        {
            return create.decide_after(self.created[append.shard.index()], self.view, now);
        } else {
            shard
        };
        let view = View(&[(append.shard, state)]);
        match append.create_only() {
            Some(create) if state.live(&append.name, now).is_ok() => create.decide(&view, now),
            _ => append.command.decide(&view, now),
        }
    }
}

impl Changed {
    /// The stream `name` of `shard` after the entries of `draft`.
    fn state(&mut self, shard: &State, name: &StreamName, draft: &Draft<'_>) -> &State {
        let copy = self.copy.get_or_insert_with(|| {
            let mut copy = Box::new(State::new(shard.shard));
            if let Some(stream) = shard.find(name) {
                let own = draft.appends.iter().filter(|append| append.name == *name);
                let ids = own.filter_map(|append| Some(&*append.append().producer.as_ref()?.id));
                copy.streams.insert(stream.copy_for_appends(ids, draft.now.node));
            }
            copy
        });
        for Logged { entry, .. } in &draft.group[std::mem::take(&mut self.unapplied)] {
            if entry.stream().is_some_and(|id| id.shard() == shard.shard) {
                copy.apply(entry);
            }
        }
        copy
    }
}
