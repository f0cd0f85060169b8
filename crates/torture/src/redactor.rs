//! The worker that redacts the secrets of one `conversation` after another. No read that begins
//! after a redaction's response may have its secret, and no file after a purge.

mod conversation;

use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, io, mem, thread};

use headwater_plain_http::Request;
use memchr::memmem;

pub use self::conversation::BUCKET;
use self::conversation::Conversation;
use crate::attempt::{Attempt, PAUSE, expect};
use crate::client::Client;
use crate::judge::RoundContext;
use crate::log::{Breach, Checked, breach};
use crate::rng::Rng;
use crate::world::World;

/// Maximum number of finished conversations that audits check. Above it, random ones are deleted.
const FINISHED_MAX: usize = 12;

/// Further connections for reads, which in a cluster reach other nodes and their caches.
const READERS: usize = 2;

/// Maximum wait for the end of a purge.
const PURGE_TIMEOUT: Duration = Duration::from_secs(150);

/// The worker.
#[derive(Debug, Default)]
pub struct Redactor {
    /// Whether all nodes know redactions.
    pub is_enabled: bool,
    current: Conversation,
    finished: Vec<Conversation>,
}

impl Redactor {
    /// Works until the round is over.
    pub fn work(&mut self, round: &RoundContext<'_>, mut rng: Rng) {
        if !self.is_enabled {
            return;
        }
        let mut readers = [(); READERS].map(|()| Client::new(round.addresses));
        round.repeat("redactor", |client| {
            self.set_up(client)?;
            // These reads also fill the caches with the secret that is redacted next.
            for client in readers.iter_mut().chain([&mut *client]) {
                read(client, &mut self.current)?;
            }
            self.redact(round.world, client, &mut rng)
        });
    }

    /// Checks all conversations after a restart. The `last` audit also redacts, so that even a
    /// short run does that.
    pub fn audit(&mut self, world: &World, client: &mut Client, last: bool) -> Attempt {
        if last && self.is_enabled {
            self.set_up(client)?;
            self.redact(world, client, &mut Rng::new(world.round().into()))?;
        }
        let current = Some(&mut self.current).filter(|it| it.set_up_request().is_none());
        self.finished.iter_mut().chain(current).try_for_each(|it| read(client, it))
    }

    /// Runs a purge, and checks that no file in `data_dir` has a redacted secret afterwards.
    pub fn check_erasure(&self, client: &mut Client, data_dir: &Path) -> Attempt {
        purge(client)?;
        let conversations = || self.finished.iter().chain([&self.current]);
        let redacted: Vec<_> = conversations().flat_map(Conversation::redacted_secrets).collect();
        if let Some(found) = search(data_dir, &redacted)? {
            breach!("after a purge, {found}")?;
        }
        // The search would pass in any case if the files did not have plain text.
        let mut ready = conversations().filter(|it| it.set_up_request().is_none());
        if let Some(kept) = ready.next().map(Conversation::kept_secret)
            && search(data_dir, std::slice::from_ref(&kept))?.is_none()
        {
            breach!("no file has {kept}, which was not redacted")?;
        }
        Ok(())
    }

    fn set_up(&mut self, client: &mut Client) -> Attempt {
        while let Some((request, statuses)) = self.current.set_up_request() {
            self.current.note_set_up(&expect(client, &request, statuses)?);
        }
        Ok(())
    }

    /// Redacts the next secret in the source or in the fork, or begins the next conversation.
    fn redact(&mut self, world: &World, client: &mut Client, rng: &mut Rng) -> Attempt {
        let paths = self.current.paths();
        let request = rng.pick(&paths).and_then(|path| self.current.send_redaction(path));
        let Some(request) = request else { return self.finish_conversation(client, rng) };
        expect(client, &request, &[200])?;
        self.current.note_redacted();
        world.count("redactions", 1);
        Ok(())
    }

    fn finish_conversation(&mut self, client: &mut Client, rng: &mut Rng) -> Attempt {
        let next = self.current.next();
        self.finished.push(mem::replace(&mut self.current, next));
        if self.finished.len() > FINISHED_MAX {
            // The first half stays, so that some conversations reach old segments.
            let index = rng.within(FINISHED_MAX as u64 / 2, FINISHED_MAX as u64);
            let index = usize::try_from(index).expect("a small number");
            for path in self.finished.remove(index).paths() {
                expect(client, &Request::new("DELETE", path), &[204])?;
            }
        }
        Ok(())
    }
}

/// Reads the streams of a conversation in each form, and checks them.
fn read(client: &mut Client, conversation: &mut Conversation) -> Attempt {
    for path in conversation.paths() {
        let mut get = |rest: &str| -> Attempt<String> {
            let response = expect(client, &Request::new("GET", format!("{path}{rest}")), &[200])?;
            Ok(String::from_utf8_lossy(&response.body).into_owned())
        };
        let named = |rest: &str, what: Breach| Breach(format!("GET {path}{rest}: {what}"));
        for rest in ["?offset=-1", "/download", "/bootstrap"] {
            conversation.check_whole(&get(rest)?).map_err(|what| named(rest, what))?;
        }
        let next = conversation.next_message();
        for record in next.saturating_sub(1)..=next {
            for live in ["long-poll", "sse"] {
                let rest = format!("?record={record}&max_records=1&live={live}");
                conversation.check_part(&get(&rest)?).map_err(|what| named(&rest, what))?;
            }
        }
    }
    Ok(())
}

/// Returns when a purge has erased all earlier deletions from the files.
fn purge(client: &mut Client) -> Attempt {
    let began = Instant::now();
    let requested = expect(client, &Request::new("POST", "/-/purge"), &[202])?.json();
    loop {
        let status = expect(client, &Request::new("GET", "/-/purge"), &[200])?.json();
        if status["files_erased_before_ms"].as_u64() > requested["requested_at_ms"].as_u64() {
            return Ok(());
        }
        if began.elapsed() > PURGE_TIMEOUT {
            breach!("a purge has not ended after {PURGE_TIMEOUT:?}: {status}")?;
        }
        thread::sleep(PAUSE);
    }
}

/// Says which file at or below `path` has one of `texts`. The server may remove files meanwhile.
fn search(path: &Path, texts: &[String]) -> Checked<Option<String>> {
    let failed = |error: io::Error| Breach(format!("cannot read {}: {error}", path.display()));
    if path.is_dir() {
        for entry in path.read_dir().map_err(failed)? {
            if let Some(found) = search(&entry.map_err(failed)?.path(), texts)? {
                return Ok(Some(found));
            }
        }
        return Ok(None);
    }
    let bytes = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read.map_err(failed)?,
    };
    let found = texts.iter().find(|text| memmem::find(&bytes, text.as_bytes()).is_some());
    Ok(found.map(|text| format!("{} has {text}", path.display())))
}
