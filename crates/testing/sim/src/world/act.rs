//! Submits commands and checks their results.

use headwater_core::command::{Command, Target};
use headwater_core::content::ContentType;
use headwater_core::ids::{BlobId, Lsn, Masks, Offset, StreamName};
use headwater_core::refusal::Refusal;
use headwater_core::state::Now;
use headwater_core::stream::append::Append;
use headwater_core::stream::condition::Conditions;
use headwater_core::stream::fork::Cut;
use headwater_engine::{Engine, EngineError, Outcome, Peeked, SnapshotUpload, UploadedSnapshot};

use super::{Flight, World};
use crate::bug::Bug;
use crate::evidence;
use crate::history::Key;
use crate::model::{Action, Age, Answer, Change, Expect, Model, Stream};
use crate::oracle::{Check, violation};
use crate::record::PendingAppend;

impl World {
    pub(super) fn submit_next(&mut self) -> Check {
        let now = self.engine().now();
        let action = self.workload.next(&self.history.live, now);
        self.submit(action)
    }

    pub(super) fn submit(&mut self, mut action: Action) -> Check {
        for name in names(&self.history.live, &action.command) {
            self.decide_age(&name)?;
        }
        if !self.gather_evidence(&mut action.command)? {
            return Ok(());
        }
        let uploaded = match action.upload() {
            Some((id, content)) => match self.upload_snapshot(id, &content, &action.blob)? {
                None => return Ok(()),
                uploaded => uploaded,
            },
            None => None,
        };
        let engine = self.engine();
        let now = engine.now();
        let sent = self.perturb(&action, now);
        self.absorb()?;
        let submitted = match &sent {
            Command::DeleteBucket(bucket) => engine.delete_bucket(bucket, None),
            _ => engine.submit(&sent),
        };
        if let Some(uploaded) = uploaded {
            uploaded.discard_unless_published();
        }
        if self.bug == Some(Bug::AppendedTwice)
            && matches!(sent, Command::Append(_))
            && self.rng.one_in(8)
        {
            let _again = engine.submit(&sent).is_ok();
        }
        self.absorb_expiries()?;
        let pending = match submitted {
            Ok(pending) => pending,
            Err(fault) => return self.refused_by_disk(&action, &fault),
        };
        if !self.tight {
            self.note_room();
        }
        let Expect { answer, change } = self.expect(&action, now);
        self.trace.line(format_args!("{}: {answer:?}", describe(&action)));
        self.note_rare(&action, &answer, change.as_ref());
        self.note_redaction(&action, &answer, change.as_ref());
        let (needs, asked) = if let Some(change) = change {
            self.happened(&engine, change)
        } else {
            let keys = depends_on(&self.history.live, &action.command, &answer);
            (self.history.touched(&keys), None)
        };
        self.flights.push(Flight { pending, action, expected: answer, asked, needs });
        self.absorb()?;
        if self.bug == Some(Bug::AnswerBeforeDurable) {
            self.history.settle(engine.enqueued_lsn());
        }
        self.poll()
    }

    pub(super) fn submit_batch(&mut self) -> Check {
        let actions = self.workload.batch(&self.history.live);
        let appends: Vec<Append> = actions.iter().filter_map(Action::append).cloned().collect();
        let name = appends[0].name.clone();
        self.decide_age(&name)?;
        let engine = self.engine();
        let now = engine.now();
        let (outcomes, mut durable) = engine.writer.submit_batch(appends, Conditions::default());
        // If the whole batch is refused, so is each append.
        let outcomes = outcomes.unwrap_or_else(|refusal| {
            actions.iter().map(|_| Ok(Outcome::Refused(refusal.clone()))).collect()
        });
        for (action, outcome) in actions.iter().zip(&outcomes) {
            let outcome = match outcome {
                Ok(outcome) => outcome,
                Err(fault) => return self.refused_by_disk(action, fault),
            };
            let Expect { answer, change } = self.expect(action, now);
            let got = Answer::of(outcome);
            self.trace.line(format_args!("batch {}: {answer:?}", describe(action)));
            if got != answer {
                return violation!("batch {}: {got:?} instead of {answer:?}", describe(action));
            }
            if let Some(change) = change {
                self.happened(&engine, change);
                self.sometimes("batch appended");
            }
        }
        let needs = self.history.touched(&[Key::Stream(name)]);
        if durable.poll().is_ok_and(|ready| ready) && engine.durable_lsn() < needs {
            return violation!("a batch was answered before it was durable");
        }
        Ok(())
    }

    /// Records a change that the engine has queued, with its position.
    fn happened(&mut self, engine: &Engine, change: Change) -> (Lsn, Option<PendingAppend>) {
        let lsn = self.next_group().map_or(engine.enqueued_lsn(), |group| group.lsn);
        (lsn, self.record_change(engine, change, lsn))
    }

    /// Records a change of the group at `lsn`.
    pub(super) fn record_change(
        &mut self,
        engine: &Engine,
        mut change: Change,
        lsn: Lsn,
    ) -> Option<PendingAppend> {
        if let Change::Created(name, stream) = &mut change
            && let Some(Peeked { id, .. }) = engine.peek(name)
        {
            stream.id = id;
        }
        self.trace.line(format_args!("  queued as {}", lsn.0));
        let asked = self.note_asked(&change);
        self.history.push(change, lsn);
        asked
    }

    /// Records the request for the history checker.
    fn note_asked(&mut self, change: &Change) -> Option<PendingAppend> {
        match change {
            Change::Created(_, stream) => {
                self.record.created(stream.id, stream.tail(), stream.closed);
                None
            }
            Change::Appended { name, appended, .. } => {
                self.record.request(self.history.live.streams[name].id, appended)
            }
            _ => None,
        }
    }

    fn expect(&self, action: &Action, now: Now) -> Expect {
        let age = |stream: &Stream| self.history.age(stream, now);
        self.history.live.expect(action, now, &age)
    }

    /// Asks the engine whether a stream has expired, if recovery has left that undecided.
    pub(super) fn decide_age(&mut self, name: &StreamName) -> Check {
        let engine = self.engine();
        let now = engine.now();
        let age = self.history.live.streams.get(name).map(|it| self.history.age(it, now));
        if age != Some(Age::Either) {
            return Ok(());
        }
        let _released_later = engine.lookup(name);
        self.absorb()?;
        if let Some(stream) = self.history.live.visible(name) {
            self.history.shown.insert(stream.id, now.node.0);
        }
        Ok(())
    }

    /// Handles a failed submission: the disk is full or has failed.
    fn refused_by_disk(&mut self, action: &Action, fault: &EngineError) -> Check {
        self.trace.line(format_args!("{}: fault {fault}", describe(action)));
        self.refused_write(&describe(action), fault)
    }

    /// Takes the available results and checks them.
    pub(super) fn poll(&mut self) -> Check {
        let engine = self.engine();
        let durable = engine.durable_lsn();
        self.absorb()?;
        self.history.settle(durable);
        self.answer_reads();
        self.poll_replies()?;
        let mut waiting = Vec::new();
        for mut flight in std::mem::take(&mut self.flights) {
            let outcome = match flight.pending.poll() {
                Ok(Some(outcome)) => outcome,
                Ok(None) => {
                    waiting.push(flight);
                    continue;
                }
                Err(_) if self.has_disk_failed() => {
                    self.down = true;
                    waiting.push(flight);
                    continue;
                }
                Err(fault) => return violation!("{}: {fault}", describe(&flight.action)),
            };
            let got = Answer::of(outcome);
            if got != flight.expected {
                return violation!(
                    "{}: {outcome:?} instead of {:?}",
                    describe(&flight.action),
                    flight.expected
                );
            }
            if flight.needs > durable {
                return violation!(
                    "{}: answered {got:?} before {} is durable; that is {}",
                    describe(&flight.action),
                    flight.needs.0,
                    durable.0
                );
            }
            if let (Some(asked), Answer::Appended { next, .. }) = (flight.asked, got) {
                self.record.acked(asked, next);
            }
        }
        self.flights = waiting;
        Ok(())
    }

    /// Looks up the stored data that the command needs, like the server. Returns false if the disk
    /// failed.
    fn gather_evidence(&mut self, command: &mut Command) -> Check<bool> {
        let Some(name) = evidence::source(command) else { return Ok(true) };
        let Some(metadata) = self.checked_metadata(&name)? else { return Ok(!self.down) };
        match evidence::gather(&self.engine(), &metadata, command) {
            Ok(()) => Ok(true),
            Err(error) => {
                self.failed("gathering evidence", &error)?;
                Ok(false)
            }
        }
    }

    /// Stores the body of a snapshot. `None` if that failed.
    fn upload_snapshot(
        &mut self,
        id: BlobId,
        content: &ContentType,
        body: &[u8],
    ) -> Check<Option<UploadedSnapshot>> {
        let mut body = body.to_vec();
        if self.bug == Some(Bug::SnapshotBytesChanged)
            && let Some(last) = body.last_mut()
        {
            *last ^= 1;
        }
        let piece = to_usize(self.rng.within(1, 5_000));
        let engine = self.engine();
        let uploaded = SnapshotUpload::begin(&engine, id, content).and_then(|mut upload| {
            body.chunks(piece).try_for_each(|piece| upload.write(piece))?;
            upload.finish()
        });
        match uploaded {
            Ok(uploaded) if uploaded.stored().len == body.len() as u64 => Ok(Some(uploaded)),
            Ok(uploaded) => {
                violation!(
                    "a blob of {} bytes is said to have {}",
                    body.len(),
                    uploaded.stored().len
                )
            }
            Err(error) => {
                self.failed("storing a snapshot", &error)?;
                Ok(None)
            }
        }
    }

    /// Writes a snapshot's body without publishing it, like a client that disconnects.
    pub(super) fn abandon_blob(&mut self) -> Check {
        let id = BlobId(self.rng.id());
        let finish = self.rng.one_in(2);
        let begun = SnapshotUpload::begin(&self.engine(), id, &ContentType::octet_stream());
        let written = begun.and_then(|mut upload| {
            upload.write(b"never to be seen")?;
            if finish { upload.finish().map(drop) } else { Ok(()) }
        });
        self.trace.line(format_args!("a snapshot is abandoned"));
        written.or_else(|error| self.failed("abandoning a snapshot", &error))
    }

    /// Returns the command to send, changed by the injected bug.
    fn perturb(&mut self, action: &Action, now: Now) -> Command {
        let mut sent = action.command.clone();
        match (self.bug, &mut sent) {
            (Some(Bug::DuplicateStored), Command::Append(append)) => {
                let answer = self.expect(action, now).answer;
                if matches!(answer, Answer::Appended { repeated: true, closed: false, .. }) {
                    append.producer = None;
                }
            }
            (Some(Bug::CloseForgotten), Command::Append(append)) if !append.is_close_only() => {
                append.close = false;
            }
            (Some(Bug::RetentionForgotten), Command::Retain(retain)) => {
                let stream = self.history.live.streams.get(&retain.name);
                if let Some(stream) = stream.filter(|stream| stream.snapshot.is_some()) {
                    retain.target = Target::Offset(Offset(stream.retained()));
                }
            }
            (Some(Bug::ForkOffByOne), Command::Create(create)) => {
                if let Some(fork) = &mut create.fork {
                    fork.sub_offset = fork.sub_offset.saturating_sub(1);
                }
            }
            (Some(Bug::AttributesForgotten), Command::SetAttributes(set)) => set.json = None,
            (Some(Bug::ImportedFlagForgotten), Command::Create(create)) => {
                create.properties.is_imported = false;
            }
            (Some(Bug::DefaultRuleIgnored), Command::Create(create)) => {
                create.settings.rule.get_or_insert_default();
            }
            (Some(Bug::RedactionTooLong), Command::Redact(redact)) => {
                let longer = redact.ranges.ranges().iter().map(|it| it.start..it.end.plus(1));
                redact.ranges = longer.collect::<Masks>();
            }
            (Some(Bug::RedactionKeepsSnapshot), Command::Redact(redact)) => {
                let streams = self.history.live.streams.values().filter(|it| !it.is_trimmed);
                let snapshots = streams.filter_map(|stream| stream.snapshot.as_ref());
                redact.keep_snapshots.extend(snapshots.map(|snapshot| snapshot.digest));
            }
            _ => {}
        }
        sent
    }

    fn note_room(&mut self) {
        if self.coverage.contains_key("disk full") {
            self.sometimes("disk full over");
        }
    }

    fn note_rare(&mut self, action: &Action, answer: &Answer, change: Option<&Change>) {
        let what = match (answer, change) {
            (Answer::Appended { repeated: true, .. }, _) if self.retrying => {
                "duplicate after a crash"
            }
            (Answer::Refused("PRODUCER_FENCED"), _) => "producer fenced",
            (Answer::Refused("PRODUCER_LIMIT"), _) => "producer limit reached",
            (Answer::Refused(code), _) if code.ends_with("_LIMIT") => "quota reached",
            (_, Some(Change::BucketDeleted(bucket)))
                if self.history.live.subscriptions_in(bucket).next().is_some() =>
            {
                "bucket deleted with subscriptions"
            }
            (_, Some(Change::Published { name, .. }))
                if self.history.live.streams[name].has_placeholder() =>
            {
                "placeholder replaced"
            }
            (_, Some(Change::Created(_, fork))) if fork.has_placeholder() => {
                if fork.origin.is_some() {
                    "placeholder inherited"
                } else {
                    "copy created with a start"
                }
            }
            (_, Some(Change::Published { name, .. })) => {
                let replaced = self.history.live.streams[name].snapshot.is_some();
                if replaced { "snapshot replaced" } else { "snapshot visible" }
            }
            (Answer::Published { .. }, None) => "snapshot repeated",
            (_, Some(Change::Retained { .. })) => "retained",
            (_, Some(Change::BucketDeleted(_))) => "bucket deleted",
            (_, Some(Change::Created(_, stream))) => {
                let Some(origin) = &stream.origin else { return };
                if self.history.live.depth(&origin.source) >= 2 {
                    self.sometimes("fork chain of three");
                }
                let Command::Create(create) = &action.command else { return };
                let fork = create.fork.as_ref();
                let cut = fork.and_then(|fork| fork.evidence.as_ref()?.cut.as_ref());
                if !matches!(cut, Some(Cut::Piece(_))) {
                    return;
                }
                "fork cut inside a message"
            }
            _ => return,
        };
        self.sometimes(what);
    }
}

impl Action {
    pub(crate) fn append(&self) -> Option<&Append> {
        match &self.command {
            Command::Append(append) => Some(append),
            _ => None,
        }
    }
}

/// Resources on which the result depends. Their changes must be durable before the result.
fn depends_on(model: &Model, command: &Command, answer: &Answer) -> Vec<Key> {
    let stream = |name: &StreamName| Key::Stream(name.clone());
    match (command, answer) {
        (
            Command::CreateBucket(bucket, _)
            | Command::SetDefaultRule(bucket, _)
            | Command::SetLimits(bucket, _)
            | Command::DeleteBucket(bucket),
            _,
        ) => {
            vec![Key::Bucket(bucket.clone())]
        }
        (Command::Create(create), Answer::Refused(code)) => match (&create.fork, *code) {
            (Some(fork), "BUCKET_NOT_FOUND") if model.has_bucket(&create.name.bucket()) => {
                vec![Key::Bucket(fork.source.bucket())]
            }
            (_, "BUCKET_NOT_FOUND") => vec![Key::Bucket(create.name.bucket())],
            (Some(fork), code) if code.starts_with("FORK_") => vec![stream(&fork.source)],
            (Some(fork), "OFFSET_NOT_A_BOUNDARY") => vec![stream(&fork.source)],
            _ => vec![stream(&create.name)],
        },
        (command, _) => command.stream().map(stream).into_iter().collect(),
    }
}

/// The streams on which a command depends.
fn names(model: &Model, command: &Command) -> Vec<StreamName> {
    let fork = match command {
        Command::Redact(_) => return model.streams.keys().cloned().collect(),
        Command::Create(create) => create.fork.as_ref().map(|fork| fork.source.clone()),
        _ => None,
    };
    command.stream().cloned().into_iter().chain(fork).collect()
}

pub(crate) fn describe(action: &Action) -> String {
    match &action.command {
        Command::Create(it) => {
            let fork = it.fork.as_ref().map(|fork| {
                format!(" from {} {:?}+{}", fork.source.key(), fork.anchor, fork.sub_offset)
            });
            let rule = it.settings.rule.map(|rule| format!(" {rule}")).unwrap_or_default();
            let (name, life) = (it.name.key(), &it.settings.lifetime);
            format!("create {name}{} {life:?}{rule}", fork.unwrap_or_default())
        }
        Command::Append(it) => format!(
            "append {} {} messages, {:?}, close {}",
            it.name.key(),
            action.messages.len(),
            it.producer.as_ref().map(|stamp| (&stamp.id, stamp.epoch, stamp.seq)),
            it.close
        ),
        Command::Publish(it) => {
            format!("publish {} {:?} retain {}", it.name.key(), it.target, it.retain)
        }
        Command::Retain(it) => format!("retain {} {:?}", it.name.key(), it.target),
        Command::Redact(it) => {
            let (name, kept) = (it.name.key(), it.keep_snapshots.len());
            format!("redact {name} {:?} and keep {kept} snapshots", it.ranges.ranges())
        }
        Command::SetAttributes(it) => format!("set attributes of {}", it.name.key()),
        Command::MergeAttributes(it) => format!("merge attributes of {}", it.name.key()),
        Command::Delete(name) => format!("delete {}", name.key()),
        Command::SetRule(name, rule) => format!("set the rule of {} to {rule}", name.key()),
        other => format!("{other:?}"),
    }
}

/// The error code of a refusal.
pub(super) fn code(refusal: &Refusal) -> &'static str {
    refusal.code().code
}

fn to_usize(value: u64) -> usize {
    usize::try_from(value).expect("sizes here are small")
}
