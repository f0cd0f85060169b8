//! Writes to the streams, with and without leases, on each of the three ways into the log.

use bytes::Bytes;
use headwater_core::command::{Body, Command};
use headwater_core::content::ContentType;
use headwater_core::ids::StreamName;
use headwater_core::multi_append::{MultiAppend, StreamAppend};
use headwater_core::refusal::Refusal;
use headwater_core::retention_rule::RetentionRule;
use headwater_core::stream::append::Append;
use headwater_core::stream::condition::Conditions;
use headwater_core::stream::create::Create;
use headwater_core::stream::fork::{Anchor, Fork};
use headwater_core::values::LeaseName;
use headwater_engine::{EngineError, MultiOutcome, Outcome};
use headwater_storage::Kind;

use super::Bug;
use super::history::History;
use super::stored::{bucket, stream_names};
use super::term::{Allowed, Answer, Term, when_durable};
use crate::oracle::{Check, violation};

const MESSAGE: &[u8] = b"message\n";
pub(super) const MESSAGE_BYTES: u64 = MESSAGE.len() as u64;

/// It trims pending messages too.
const RULE: &str = "max-bytes=16, max-unacked-age=1ms";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Path {
    Single,
    Batch,
    Multi,
}

impl Term {
    pub(super) fn pick_name(&mut self) -> StreamName {
        self.rng.pick(&stream_names()).clone()
    }

    pub(super) fn write(&mut self) -> Check {
        let wakes = self.history.borrow().wakes.clone();
        let has_lease = !wakes.is_empty() && !self.rng.one_in(3);
        let lease = has_lease.then(|| self.rng.pick(&wakes).lease.clone());
        let has_ended = lease.as_ref().is_some_and(|it| self.stored.running(it).is_none());
        let (name, before) = (self.pick_name(), self.stored.tails.clone());
        let path = match before.get(&name) {
            Some(_) => *self.rng.pick(&[Path::Single, Path::Single, Path::Batch, Path::Multi]),
            None => Path::Single,
        };
        self.trace.line(format_args!("{path:?} write to {} with {lease:?}", name.key()));
        let sent = lease.clone().filter(|_| self.bug.and_then(Bug::unfenced_path) != Some(path));
        let submitted = match path {
            Path::Single => self.submit_single(name, sent),
            Path::Batch => self.submit_batch(&name, sent),
            Path::Multi => self.submit_multi(name, sent),
        };
        self.check_log(&Allowed { lease, ..Allowed::changes() })?;
        let has_changed = self.stored.tails != before;
        let judge = move |answer: &Result<(), Refusal>, history: &mut History| match answer {
            Ok(()) if has_changed => Ok(true),
            Err(Refusal::LeaseEnded) if has_ended => {
                history.count(match path {
                    Path::Single => "write: a single one is fenced",
                    Path::Batch => "write: a batch is fenced",
                    Path::Multi => "write: one to many streams is fenced",
                });
                Ok(true)
            }
            Err(refusal) if !has_changed && *refusal != Refusal::LeaseEnded => Ok(false),
            _ => violation!("a write gets {answer:?}; it has changed a stream: {has_changed}"),
        };
        match submitted {
            Ok(answer) => self.reply(answer, Box::new(judge)),
            Err(error) => self.note_error(&error)?,
        }
        Ok(())
    }

    /// Follows a request that the engine could not write.
    pub(super) fn note_error(&mut self, error: &EngineError) -> Check {
        match error.cause.as_ref().map(|cause| cause.kind) {
            Some(Kind::Full) => self.count("full disk: a request is refused"),
            None | Some(Kind::Unavailable | Kind::Fenced) => {}
            Some(_) => return violation!("a request fails: {}", error.message()),
        }
        self.check_log(&Allowed::default())
    }

    /// Appends to a stream, deletes it, or creates it.
    fn submit_single(
        &mut self,
        name: StreamName,
        lease: Option<LeaseName>,
    ) -> Result<Answer, EngineError> {
        let command = if !self.stored.tails.contains_key(&name) {
            let mut create = Create::new(name);
            let source = self.pick_name();
            if self.stored.tails.contains_key(&source) && self.rng.one_in(3) {
                self.count("write: a fork");
                let fork = Fork { source, anchor: Anchor::Tail, sub_offset: 0, evidence: None };
                create.fork = Some(fork);
            } else if self.rng.one_in(2) {
                create.settings.rule = Some(RetentionRule::parse(RULE).expect("a legal rule"));
            }
            Command::Create(Box::new(create))
        } else if self.rng.one_in(4) {
            Command::Delete(name)
        } else {
            Command::Append(append_to(name))
        };
        let mut pending = self.engine.submit(&command.only_if(conditions_of(lease)))?;
        Ok(Box::new(move || pending.poll()?.cloned().map(answer_of).transpose()))
    }

    fn submit_batch(
        &self,
        name: &StreamName,
        lease: Option<LeaseName>,
    ) -> Result<Answer, EngineError> {
        let appends = vec![append_to(name.clone()); 2];
        let (outcomes, durable) = self.engine.writer.submit_batch(appends, conditions_of(lease));
        let answer = match outcomes {
            Ok(mut outcomes) => answer_of(outcomes.remove(0)?)?,
            Err(refusal) => Err(refusal),
        };
        Ok(when_durable(answer, durable))
    }

    /// The second stream may be missing.
    fn submit_multi(
        &mut self,
        name: StreamName,
        lease: Option<LeaseName>,
    ) -> Result<Answer, EngineError> {
        let append = |name| StreamAppend::new(append_to(name), Conditions::default(), None);
        let request = MultiAppend {
            bucket: bucket(),
            appends: [name, self.pick_name()].map(append).into(),
            is_atomic: self.rng.one_in(2),
            lease: lease.map(Box::new),
        };
        let (outcome, durable) = self.engine.writer.submit_multi(&request)?;
        let answer = match outcome {
            MultiOutcome::Results(mut results, _) => results.remove(0).map(drop),
            MultiOutcome::Refused(_, refusal) => Err(refusal),
        };
        Ok(when_durable(answer, durable))
    }
}

fn append_to(name: StreamName) -> Append {
    Append::new(name, Some(ContentType::default()), Body::Message(Bytes::from_static(MESSAGE)))
}

fn conditions_of(lease: Option<LeaseName>) -> Conditions {
    Conditions { lease: lease.map(Box::new), ..Conditions::default() }
}

fn answer_of(outcome: Outcome) -> Result<Result<(), Refusal>, EngineError> {
    Ok(outcome.receipt()?.map(drop))
}
