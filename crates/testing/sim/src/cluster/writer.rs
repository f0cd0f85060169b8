//! The client that writes to a process. It sends a command without waiting for earlier responses,
//! and goes on after another node has taken over.

use std::rc::Rc;

use headwater_core::command::Command;
use headwater_core::ids::Lsn;
use headwater_core::lifetime::{Lifetime, Ttl};
use headwater_engine::{PendingOutcome, SnapshotUpload, UploadedSnapshot};
use headwater_storage::Kind;

use super::Shortcut;
use super::ledger::Applied;
use super::process::Process;
use super::task::{self, MS, SECOND};
use crate::evidence;
use crate::model::{Action, Age, Answer, Expect};
use crate::oracle::{Check, violation};
use crate::record::PendingAppend;
use crate::world::describe;

/// Longer than a simulation, and shorter than the difference between two wall clocks.
const TTL_SECONDS: u64 = 1_800;

/// A command without a response yet.
struct Request {
    sent_at: u64,
    action: Action,
    expected: Answer,
    /// What is wrong with any response from this process.
    freshness: Check,
    /// The change that the response shows.
    shows: Option<Rc<Applied>>,
    append: Option<PendingAppend>,
}

impl Process {
    /// Repeats what producers have sent to earlier owners in vain, and then sends new commands.
    pub(super) fn write(self: &Rc<Self>) {
        let mut retries = self.shared.unanswered.take().into_values();
        // An idle owner learns of its successor later than one whose commit finds the seal.
        let needs_lease = self.env().one_in(2);
        while !self.must_stop.get() && !self.owner().lease().has_ended() {
            if self.shared.has_clients.get() && (self.has_lease() || !needs_lease) {
                self.is_writing.set(true);
                if let Some(retry) = retries.next() {
                    if matches!(self.expect(&retry).answer, Answer::Appended { repeated: true, .. })
                    {
                        self.host.event("client: retry was a duplicate");
                    }
                    self.submit(retry);
                } else if let Some((action, uploaded)) = self.prepare(self.next_action()) {
                    self.submit(action);
                    if let Some(uploaded) = uploaded {
                        uploaded.discard_unless_published();
                    }
                }
                self.is_writing.set(false);
            }
            self.env().sleep_up_to(if self.has_lease() {
                self.env().setup.write_interval
            } else {
                SECOND
            });
        }
    }

    /// A random command. Most of those that would change nothing are skipped.
    fn next_action(&self) -> Action {
        loop {
            let mut workload = self.shared.workload.borrow_mut();
            let mut action = workload.next(&self.term().model.borrow(), self.engine().now());
            if let Command::Create(create) = &mut action.command
                && let Some(lifetime) = &mut create.settings.lifetime
            {
                *lifetime = Lifetime::Ttl(Ttl::from_seconds(TTL_SECONDS).expect("a legal TTL"));
            }
            if self.expect(&action).change.is_some() || self.env().one_in(10) {
                return action;
            }
        }
    }

    fn expect(&self, action: &Action) -> Expect {
        self.term().follow_removals();
        self.term().model.borrow().expect(action, self.engine().now(), &|_| Age::Alive)
    }

    /// Reads the evidence and stores the snapshot of a command. `None` if that has failed.
    fn prepare(&self, mut action: Action) -> Option<(Action, Option<UploadedSnapshot>)> {
        if let Some(source) = evidence::source(&action.command)
            && let Ok(metadata) = self.lookup(&source, SECOND)?
        {
            self.read(|| evidence::gather(self.engine(), &metadata, &mut action.command))?;
        }
        let Some((id, content)) = action.upload() else { return Some((action, None)) };
        let begun = SnapshotUpload::begin(self.engine(), id, &content);
        let stored = begun.and_then(|mut upload| {
            upload.write(&action.blob)?;
            upload.finish()
        });
        if let Err(error) = &stored
            && error.kind != Kind::Unavailable
        {
            self.env().fail(format!("a snapshot cannot be stored: {error}"));
        }
        stored.ok().map(|uploaded| (action, Some(uploaded)))
    }

    /// Submits a command to the engine and to the model.
    pub(super) fn submit(self: &Rc<Self>, action: Action) {
        let (expected, engine) = (self.expect(&action), self.engine());
        let lsn = engine.enqueued_lsn().next();
        if let Command::Redact(redact) = &action.command {
            self.shared.redacted.borrow_mut().extend_from_slice(redact.ranges.ranges());
        }
        let submitted = engine.submit(&action.command);
        let Ok(pending) = submitted else { return };
        if self.env().takes(Shortcut::BlobDeletedBeforeCommit) {
            self.discard_dropped();
        }
        if self.env().config.lines {
            let (command, answer) = (describe(&action), &expected.answer);
            self.env().trace.comment(format_args!("{:11}{command}: {answer:?}", ""));
        }
        let request = self.record(action, expected, lsn);
        self.spawn(|process| {
            if let Some(answer) = response(pending) {
                process.env().report(process.check_response(request, &answer));
            }
        });
    }

    /// Records a submitted command. If it changes the state, its group is `lsn`.
    fn record(&self, action: Action, Expect { answer, change }: Expect, lsn: Lsn) -> Request {
        let term = self.term();
        let (mut ledger, name) = (self.shared.ledger.borrow_mut(), action.command.stream());
        let (sent_at, has_change) = (ledger.record.moment(), change.is_some());
        let freshness = name.map_or(Ok(()), |name| ledger.check_fresh(term, name));
        let applied =
            change.map(|change| ledger.apply(term, lsn, self.env().now(), name.cloned(), change));
        let (mut shows, append) = applied.map_or((None, None), |(it, append)| (Some(it), append));
        if matches!(answer, Answer::Appended { repeated: true, .. }) {
            shows = name.and_then(|name| term.last_change(name));
        }
        if has_change && action.append().is_some_and(|append| append.producer.is_some()) {
            self.shared.unanswered.borrow_mut().insert(sent_at, action.clone());
        }
        Request { sent_at, action, expected: answer, freshness, shows, append }
    }

    /// Discards the snapshots that the engine has just dropped, and the model not yet.
    fn discard_dropped(&self) {
        let streams = &self.term().model.borrow().streams;
        for snapshot in streams.values().filter_map(|stream| stream.snapshot.as_ref()) {
            if streams.keys().all(|name| self.blob_of(name) != Some(snapshot.blob)) {
                self.engine().blobs().discard(snapshot.blob);
            }
        }
    }

    fn check_response(&self, request: Request, answer: &Answer) -> Check {
        let Request { sent_at, action, expected, freshness, shows, append } = request;
        if *answer != expected {
            return violation!("{}: {answer:?} instead of {expected:?}", describe(&action));
        }
        self.shared.unanswered.borrow_mut().remove(&sent_at);
        self.host.event(match (&action.command, &shows) {
            (Command::Append(_), _) if append.is_some() => "client: append acknowledged",
            (Command::Delete(_), Some(_)) => "client: delete acknowledged",
            (Command::Publish(_), Some(_)) => "client: snapshot acknowledged",
            (Command::Retain(_), Some(_)) => "client: retention acknowledged",
            (Command::Redact(_), Some(_)) => "client: redaction acknowledged",
            _ => "client: other write answered",
        });
        let mut ledger = self.shared.ledger.borrow_mut();
        if let (Some(append), Answer::Appended { next, .. }) = (append, answer) {
            ledger.record.acked(append, *next);
        }
        shows
            .map_or(Ok(()), |shown| ledger.show(self.term(), &shown, self.env().now()))
            .and(freshness)
    }
}

/// Waits for a response. `None` if the outcome is unknown.
fn response(mut pending: PendingOutcome) -> Option<Answer> {
    let mut pause = 10 * MS;
    loop {
        if let Some(outcome) = pending.poll().ok()? {
            return Some(Answer::of(outcome));
        }
        task::sleep(pause);
        pause += pause / 2;
    }
}
