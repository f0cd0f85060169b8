//! Submits multi-stream appends. The model decides them one after another. All their changes get
//! the position of one group, so recovery must keep all of them or none.

use headwater_core::command::Command;
use headwater_core::ids::{StreamId, StreamName};
use headwater_core::multi_append::{MultiAppend, StreamAppend};
use headwater_core::state::Now;
use headwater_core::stream::condition::Conditions;
use headwater_engine::{MultiOutcome, Outcome};

use super::World;
use super::act::{code, describe};
use crate::bug::Bug;
use crate::history::Key;
use crate::model::{Action, Answer, Change, Expect, Model, Stream};
use crate::oracle::subscription::equal;
use crate::oracle::{Check, violation};
use crate::workload::Element;

/// The answer to each append, or the index and the code of the one that refuses all.
type Answers = Result<Vec<Answer>, (usize, &'static str)>;

impl World {
    pub(super) fn submit_multi(&mut self) -> Check {
        let now = self.engine().now();
        let elements = self.workload.multi(&self.history.live, now);
        let is_atomic = self.rng.one_in(2);
        self.submit_elements(&elements, is_atomic)
    }

    /// An atomic request that probably repeats a part of an earlier one.
    pub(super) fn submit_resent(&mut self) -> Check {
        let elements = self.workload.resent(&self.history.live);
        self.submit_elements(&elements, true)
    }

    fn submit_elements(&mut self, elements: &[Element], is_atomic: bool) -> Check {
        let appends: Vec<StreamAppend> = elements.iter().map(Element::stream_append).collect();
        let names: Vec<StreamName> = appends.iter().map(|it| it.name().clone()).collect();
        names.iter().try_for_each(|name| self.decide_age(name))?;
        self.absorb()?;
        let request = MultiAppend {
            bucket: names[0].bucket(),
            appends,
            is_atomic: is_atomic && self.bug != Some(Bug::AtomicAppendSplit),
            lease: None,
        };
        let (engine, now) = (self.engine(), self.engine().now());
        let submitted = engine.writer.submit_multi(&request);
        self.absorb_expiries()?;
        let (outcome, mut durable) = match submitted {
            Ok(submitted) => submitted,
            Err(fault) => return self.refused_write("a multi-stream append", &fault),
        };
        let (expected, changes) = self.expect_multi(elements, is_atomic, now);
        equal("the result of a multi-stream append", &answers(outcome)?, &expected)?;
        if !changes.is_empty() {
            let Some(group) = self.next_group() else { return violation!("nothing was logged") };
            if is_atomic && changes.len() > 1 {
                self.sometimes("atomic append stored");
            }
            for change in changes {
                self.record_change(&engine, change, group.lsn);
            }
        } else if expected.is_err_and(|(index, _)| index > 0) {
            self.sometimes("atomic append refused after its first part");
        }
        let needs = self.history.touched(&names.into_iter().map(Key::Stream).collect::<Vec<_>>());
        self.clients.replies.push((Box::new(move || matches!(durable.poll(), Ok(true))), needs));
        self.poll()
    }

    fn expect_multi(
        &mut self,
        elements: &[Element],
        is_atomic: bool,
        now: Now,
    ) -> (Answers, Vec<Change>) {
        let age = |stream: &Stream| self.history.age(stream, now);
        let mut model = self.history.live.clone();
        let (mut answers, mut changes) = (Vec::new(), Vec::<Change>::new());
        let mut repetition = None;
        for (index, Element { append, create }) in elements.iter().enumerate() {
            let name = append.command.stream().expect("an append names its stream");
            let is_created = |it: &Change| matches!(it, Change::Created(own, _) if own == name);
            let is_missing = model.live(name, &age).is_err() && !changes.iter().any(is_created);
            let action = create.as_ref().filter(|_| is_missing).unwrap_or(append);
            let Expect { answer, change } = model.expect(action, now, &age);
            self.trace.line(format_args!("multi {}: {answer:?}", describe(action)));
            match answer {
                Answer::Refused(code) if is_atomic => return (Err((index, code)), Vec::new()),
                Answer::Appended { repeated: true, producer: Some(_), .. } => {
                    repetition.get_or_insert(index);
                }
                _ => {}
            }
            if let Some(mut change) = change {
                if let Change::Created(_, stream) = &mut change {
                    // No stream has this id, so it has no earlier reads.
                    stream.id = StreamId(u64::MAX - index as u64);
                }
                model.apply(&change);
                changes.push(change);
            }
            answers.push(answer);
        }
        match repetition.filter(|_| is_atomic && !changes.is_empty()) {
            Some(index) if !self.may_complete_repetition(elements, &changes) => {
                (Err((index, "ATOMIC_REPETITION")), Vec::new())
            }
            _ => (Ok(answers), changes),
        }
    }

    /// Whether an atomic request may make `changes`, although another part of it has no effect.
    fn may_complete_repetition(&mut self, elements: &[Element], changes: &[Change]) -> bool {
        let Some(senders) = changes.iter().map(sender).collect::<Option<Vec<_>>>() else {
            return false;
        };
        let before = &self.history.live;
        let resumes = senders.into_iter().all(|(name, id)| has_begun(before, elements, name, id));
        self.sometimes(if resumes {
            "atomic append resumed"
        } else {
            "atomic append refused as half a repetition"
        });
        resumes
    }
}

/// The stream and the producer of a change that is a producer's batch.
fn sender(change: &Change) -> Option<(&StreamName, &str)> {
    let Change::Appended { name, appended, .. } = change else { return None };
    Some((name, &appended.stamp.as_ref()?.id))
}

/// Whether `before` has the first batch that the producer `id` sends to the stream `name`.
fn has_begun(before: &Model, elements: &[Element], name: &StreamName, id: &str) -> bool {
    let appends = elements.iter().filter_map(|element| element.append.append());
    let to_stream = appends.filter(|append| append.name == *name);
    let first = to_stream.filter_map(|append| append.producer.as_ref()).find(|own| *own.id == *id);
    let known = before.streams.get(name).and_then(|stream| stream.producers.get(id));
    first
        .zip(known)
        .is_some_and(|(first, known)| first.epoch == known.epoch && first.seq <= known.seq)
}

impl Element {
    fn stream_append(&self) -> StreamAppend {
        let new = self.create.as_ref().map(|Action { command, .. }| {
            let Command::Create(it) = command else { unreachable!("it is a create") };
            it.settings.clone()
        });
        let append = self.append.append().expect("it is an append").clone();
        StreamAppend::new(append, Conditions::default(), new)
    }
}

fn answers(outcome: MultiOutcome) -> Check<Answers> {
    match outcome {
        MultiOutcome::Refused(index, refusal) => Ok(Err((index, code(&refusal)))),
        MultiOutcome::Results(_, Some(fault)) => violation!("a few appends were split: {fault}"),
        MultiOutcome::Results(results, None) => {
            let outcomes =
                results.into_iter().map(|it| it.map_or_else(Outcome::Refused, Outcome::Accepted));
            Ok(Ok(outcomes.map(|outcome| Answer::of(&outcome)).collect()))
        }
    }
}
