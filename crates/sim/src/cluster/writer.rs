//! The client that writes to a process. It sends a command without waiting for earlier responses,
//! and goes on after another node has taken over.

use std::rc::Rc;

use headwater_core::command::Command;
use headwater_core::lifetime::{Lifetime, Ttl};
use headwater_server::engine::PendingOutcome;
use headwater_storage::Kind;

use super::Shortcut;
use super::ledger::Applied;
use super::process::Process;
use super::task::{self, MS, SECOND};
use crate::evidence;
use crate::model::{Action, Age, Answer, Change, Expect};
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
        while !self.must_stop.get() && !self.owner().lease().has_ended() {
            if self.shared.has_clients.get() {
                let retry = retries.next();
                let is_retry = retry.is_some();
                self.is_writing.set(true);
                let action = retry.or_else(|| self.prepare(self.next_action()));
                let has_changed = action.is_some_and(|action| self.submit(action, is_retry));
                self.is_writing.set(false);
                if !has_changed && self.has_lease() && !self.env().one_in(4) {
                    continue;
                }
            }
            self.env().sleep_up_to(if self.has_lease() {
                self.env().setup.write_interval
            } else {
                SECOND
            });
        }
    }

    fn next_action(&self) -> Action {
        let mut action = self
            .shared
            .workload
            .borrow_mut()
            .next(&self.term().model.borrow(), self.engine().now());
        if let Command::Create(create) = &mut action.command
            && let Some(lifetime) = &mut create.lifetime
        {
            *lifetime = Lifetime::Ttl(Ttl::from_seconds(TTL_SECONDS).expect("a legal TTL"));
        }
        action
    }

    /// Reads the evidence and stores the snapshot of a command. `None` if that has failed.
    fn prepare(&self, mut action: Action) -> Option<Action> {
        if let Some(source) = evidence::source(&action.command)
            && let Ok(metadata) = self.look(&source, SECOND)?
        {
            self.read(|| evidence::gather(self.engine(), &metadata, &mut action.command))?;
        }
        let Some(id) = action.blob_id() else { return Some(action) };
        let stored = self.engine().blobs().create(id).and_then(|mut writer| {
            writer.write(&action.blob)?;
            writer.finish()
        });
        if let Err(error) = &stored
            && error.kind != Kind::Unavailable
        {
            self.env().fail(format!("a snapshot cannot be stored: {error}"));
        }
        stored.ok().map(|_| action)
    }

    /// Submits a command to the engine and to the model. Returns whether it changes the state.
    pub(super) fn submit(self: &Rc<Self>, action: Action, is_retry: bool) -> bool {
        let (term, engine) = (self.term(), self.engine());
        term.follow_purges();
        let Expect { answer, change } =
            term.model.borrow().expect(&action, engine.now(), &|_| Age::Alive);
        let lsn = engine.positions().1.next();
        let submitted = engine.submit(&action.command);
        let change = change.filter(|_| submitted.is_ok());
        self.discard_blobs(&action, change.as_ref());
        let Ok(pending) = submitted else { return false };
        if self.env().config.lines {
            self.env().trace.comment(format_args!("{:11}{}: {answer:?}", "", describe(&action)));
        }

        let (mut ledger, name) = (self.shared.ledger.borrow_mut(), action.command.stream());
        let (sent_at, has_change) = (ledger.record.moment(), change.is_some());
        let freshness = name.map_or(Ok(()), |name| ledger.check_fresh(term, name));
        let applied = change.map(|change| ledger.apply(term, lsn, name.cloned(), change));
        let (mut shows, append) = applied.map_or((None, None), |(it, append)| (Some(it), append));
        if matches!(answer, Answer::Appended { repeated: true, .. }) {
            shows = name.and_then(|name| term.last_change(name));
            if is_retry {
                self.host.event("client: retry was a duplicate");
            }
        }
        if has_change && action.append().is_some_and(|append| append.producer.is_some()) {
            self.shared.unanswered.borrow_mut().insert(sent_at, action.clone());
        }
        let request = Request { sent_at, action, expected: answer, freshness, shows, append };
        self.spawn(|process| {
            if let Some(answer) = response(pending) {
                process.env().report(process.check_response(request, &answer));
            }
        });
        has_change
    }

    /// Discards the body of a snapshot that was not published, like the server.
    fn discard_blobs(&self, action: &Action, change: Option<&Change>) {
        let unused = match change {
            None => action.blob_id(),
            Some(Change::Published { name, .. } | Change::Ended(name))
                if self.env().takes(Shortcut::BlobDeletedBeforeCommit) =>
            {
                let streams = &self.term().model.borrow().streams;
                let blobs = streams.values().filter_map(|it| Some(it.snapshot.as_ref()?.blob));
                let replaced = streams[name].snapshot.as_ref().map(|snapshot| snapshot.blob);
                replaced.filter(|replaced| blobs.filter(|blob| blob == replaced).count() == 1)
            }
            Some(_) => None,
        };
        if let Some(id) = unused {
            self.engine().blobs().discard(id);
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
            _ => "client: other write answered",
        });
        let mut ledger = self.shared.ledger.borrow_mut();
        if let (Some(append), Answer::Appended { next, .. }) = (append, answer) {
            ledger.record.acked(append, *next);
        }
        shows.map_or(Ok(()), |shown| ledger.show(self.term(), &shown)).and(freshness)
    }
}

impl Action {
    fn blob_id(&self) -> Option<headwater_core::ids::BlobId> {
        let Command::Publish(publish) = &self.command else { return None };
        publish.blob.as_ref().map(|stored| stored.blob)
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
