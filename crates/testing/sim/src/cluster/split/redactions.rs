//! Secrets in streams whose forks are in other buckets, and redactions of them before, during and
//! after a split. A redaction reaches the buckets that its cluster has at that time.

use std::collections::BTreeSet;
use std::slice;

use headwater_core::command::Command;
use headwater_core::ids::{BlobId, Offset, StreamName};
use headwater_core::refusal::Refusal;
use headwater_core::stream::create::Create;
use headwater_core::stream::read::StreamMetadata;
use headwater_engine::{Outcome, Redaction};
use headwater_format::manifest::Features;
use headwater_testkit::hash_of;

use super::clients::{fork_of, plain_append, wait};
use super::config::Bug;
use super::process::Process;
use super::seen::{BUCKETS, SECRETS, name_in};

/// A message has its number, which stays, and then its secret.
const NUMBER_BYTES: usize = 8;
const SECRET_BYTES: usize = 23;
const MESSAGE_BYTES: usize = NUMBER_BYTES + SECRET_BYTES + 1;

/// The most forks that a bucket has of one stream.
const FORKS_MAX: u64 = 3;

/// The secret of the message with this number.
fn secret(number: u64) -> String {
    format!("secret-{:016x}", hash_of(&number.to_le_bytes()))
}

fn message(number: u64, secret: &str) -> String {
    format!("{number:0NUMBER_BYTES$}{secret}\n")
}

impl Process {
    /// Sends one of the requests that have to do with secrets.
    pub(super) fn use_secrets(&self, bucket: &'static str) -> Option<()> {
        let (env, seen) = (self.env(), &self.shared.seen);
        match env.below(5) {
            0 | 1 => {
                let number = seen.borrow_mut().record.moment();
                let append =
                    plain_append(name_in(bucket, SECRETS), message(number, &secret(number)));
                self.submit(bucket, &Command::Append(append)).map(drop)
            }
            2 => {
                let (other, no) = (env.pick(&BUCKETS), env.below(FORKS_MAX));
                let name = name_in(bucket, &format!("{SECRETS}-of-{other}-{no}"));
                let fork = Some(fork_of(name_in(other, SECRETS)));
                self.create(bucket, Create { fork, ..Create::new(name.clone()) })?;
                seen.borrow_mut().secret_streams.insert(name, other);
                Some(())
            }
            _ => self.redact(&env.pick(&self.secret_streams(bucket))),
        }
    }

    /// Reads and checks all streams of a bucket that have secrets.
    pub(super) fn check_secrets(&self, bucket: &str) -> Option<()> {
        self.secret_streams(bucket).iter().try_for_each(|name| self.read_secrets(name).map(drop))
    }

    /// The secrets that this cluster must not have after a purge.
    pub(super) fn redacted_secrets(&self) -> BTreeSet<String> {
        let seen = self.shared.seen.borrow();
        let here = seen.redacted.iter().filter(|(bucket, _)| self.is_home(bucket));
        here.map(|(_, number)| secret(*number)).collect()
    }

    fn secret_streams(&self, bucket: &str) -> Vec<StreamName> {
        let seen = self.shared.seen.borrow();
        seen.secret_streams.keys().filter(|name| name.bucket_str() == bucket).cloned().collect()
    }

    /// Returns the metadata and the numbers of the messages.
    fn read_secrets(&self, name: &StreamName) -> Option<(StreamMetadata, Vec<u64>)> {
        let (bucket, seen) = (name.bucket_str(), &self.shared.seen);
        let redacted_before = seen.borrow().redacted.clone();
        let answer = self.request(bucket, || {
            let mut lookup = self.engine().lookup(name);
            wait(|| Ok(lookup.poll()?.cloned()))
        });
        let Ok(metadata) = answer? else { return self.fail(format!("lost: {}", name.key())) };
        let mut numbers = Vec::new();
        for found in self.content(&metadata)?.chunks(MESSAGE_BYTES).map(String::from_utf8_lossy) {
            let number = found.get(..NUMBER_BYTES).and_then(|it| it.parse().ok()).unwrap_or(0);
            let is_right = if found == message(number, &secret(number)) {
                !redacted_before.contains(&(bucket, number))
            } else {
                found == message(number, &"x".repeat(SECRET_BYTES))
                    && seen.borrow().redactions_sent.contains(&number)
            };
            if !is_right {
                return self.fail(format!("exposed or changed: {} has {found:?}", name.key()));
            }
            numbers.push(number);
        }
        Some((metadata, numbers))
    }

    /// Redacts one secret of a stream, which may be redacted already.
    fn redact(&self, name: &StreamName) -> Option<()> {
        let (metadata, numbers) = self.read_secrets(name).filter(|it| !it.1.is_empty())?;
        let index = self.env().rng.lock().index(numbers.len());
        let start = Offset((index * MESSAGE_BYTES + NUMBER_BYTES) as u64);
        let range = start..start.plus(SECRET_BYTES as u64);
        let ranges = slice::from_ref(&range);
        let check = || self.engine().check_redaction(&metadata, ranges, &[], &mut |_| Ok(()));
        let checked = self.reading(check).inspect_err(|error| self.check_error(error)).ok()?;
        let Ok(redaction) = checked else { return self.fail(format!("{range:?} is refused")) };
        self.shared.seen.borrow_mut().redactions_sent.insert(numbers[index]);
        if !self.shared.has(Bug::RedactionLost) {
            self.send_redaction(name.bucket_str(), redaction)?;
        }
        self.host.event("client: redaction acknowledged");
        let mut seen = self.shared.seen.borrow_mut();
        if !self.is_home(seen.secret_streams[name]) && self.is_home(name.bucket_str()) {
            self.host.event("client: redaction of a source in another cluster");
        }
        let reached = BUCKETS.into_iter().filter(|bucket| self.is_home(bucket));
        seen.redacted.extend(reached.map(|bucket| (bucket, numbers[index])));
        Some(())
    }

    /// Takes the steps of the server's handler. `None` unless the redaction is acknowledged.
    fn send_redaction(&self, bucket: &str, mut redaction: Redaction) -> Option<()> {
        let engine = self.engine();
        // These streams have no snapshots, so only the stored format needs a preparation.
        for _ in 0..2 {
            let mut is_stale = false;
            let answer = self.request(bucket, || {
                let mut pending = engine.submit_redaction(&redaction, None).ok()?;
                let outcome = wait(|| Ok(pending.poll()?.cloned()))?;
                is_stale = outcome == Outcome::Stale;
                outcome.receipt().ok()
            });
            match answer {
                None if is_stale => {}
                None => return None,
                Some(Ok(_)) => return Some(()),
                Some(Err(Refusal::Redaction(_))) if self.shared.last_move().is_some() => {
                    self.host.event("client: redaction blocked by a split");
                    return None;
                }
                Some(Err(refusal)) => return self.fail(format!("a redaction gets {refusal:?}")),
            }
            let blob = BlobId(self.env().id());
            self.reading(|| engine.prepare_redaction(&mut redaction, blob)).ok()?;
            if !self.store_declares(Features::REDACTIONS) {
                return self.fail("redactions are allowed before the store declares them".into());
            }
        }
        self.fail("a prepared redaction is stale".into())
    }
}
