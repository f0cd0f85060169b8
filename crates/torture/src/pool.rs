//! A pool whose streams are inboxes. Each `worker` that has claimed an inbox writes to its session
//! with the lease. `session` checks that no such write follows the claim of a successor, and that
//! all queued work gets done. `alarms` checks that no alarm is lost, or returns after it was
//! cleared.

mod alarms;
mod session;
mod worker;

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use headwater_plain_http::{Request, Response};
use serde_json::json;

use self::session::Session;
pub use self::worker::PoolWorker;
use crate::attempt::{Attempt, expect};
use crate::client::Client;
use crate::events::Link;
use crate::log::{Breach, Checked, breach};
use crate::world::World;

/// The bucket of the inboxes and sessions.
pub const BUCKET: &str = "pool";
const SUBSCRIPTION: &str = "/-/subscriptions/pool/workers";
const NAME_CLAIM: &str = "/-/pools/workers/claim";

const INBOXES: usize = 8;
const INBOX_PREFIX: &str = "inbox-";

/// Each message of an inbox.
const WORK: &[u8] = b"work";

/// The shortest lease that the server allows.
const LEASE_MS: u64 = 1000;

/// Maximum wait until all work is done.
const LIVENESS_TIMEOUT: Duration = Duration::from_secs(150);

/// Known facts about the pool.
#[derive(Debug, Default)]
pub struct Pool {
    exists: AtomicBool,
    sessions: [Mutex<Session>; INBOXES],
}

impl Pool {
    /// Creates the pool with its streams, unless it exists. After an upgrade, the cluster may still
    /// count an old node as running; the next round then tries again.
    pub fn create(&self, world: &World, client: &mut Client) -> Attempt {
        if self.exists() {
            return Ok(());
        }
        for path in (0..INBOXES).flat_map(|no| [inbox_path(no), session_path(no)]) {
            expect(client, &Request::new("PUT", path).body("text/plain", Vec::new()), &[200, 201])?;
        }
        let pattern = format!("{INBOX_PREFIX}*");
        let body = json!({"type": "pool", "pattern": pattern, "lease_ttl_ms": LEASE_MS});
        let statuses: &[u16] = if world.round() == 0 { &[201] } else { &[201, 409] };
        let answer = expect(client, &Request::new("PUT", SUBSCRIPTION).json(&body), statuses)?;
        self.exists.store(answer.status == 201, Ordering::SeqCst);
        Ok(())
    }

    /// Checks what was written to the sessions since the last audit.
    pub fn audit(&self, client: &mut Client) -> Attempt {
        for no in (0..INBOXES).filter(|_| self.exists()) {
            let (start, mut content) = (self.with(no, |session| session.audited), Vec::new());
            loop {
                let offset = start + content.len() as u64;
                let request =
                    Request::new("GET", format!("{}?offset={offset:020}", session_path(no)));
                let page = expect(client, &request, &[200])?;
                content.extend(&page.body);
                if page.flag("stream-up-to-date") {
                    break;
                }
            }
            self.check(no, |session| session.audit(&content))?;
        }
        Ok(())
    }

    /// Queues work in each inbox, and does all of it. The other workers' leases have to expire, and
    /// all alarms have to ring.
    pub fn check_liveness(&self, world: &World, client: &mut Client) -> Attempt {
        if !self.exists() {
            return Ok(());
        }
        (0..INBOXES).try_for_each(|inbox| self.queue_work(client, inbox))?;
        let (worker, began) = (PoolWorker::new(self), Instant::now());
        let end_delays = Request::new("PATCH", SUBSCRIPTION).json(&json!({"retry_now": true}));
        let links = loop {
            let pool = expect(client, &Request::new("GET", SUBSCRIPTION), &[200])?.json();
            let links = Link::all_of(&pool)?;
            if links.iter().all(|link| link.cursor == link.tail)
                && pool["alarms"].as_u64().unwrap_or(0) == 0
            {
                break links;
            }
            if began.elapsed() > LIVENESS_TIMEOUT {
                breach!("work is left after {LIVENESS_TIMEOUT:?}: {pool}")?;
            }
            expect(client, &end_delays, &[200])?;
            worker.take_turn(world, client)?;
        };
        self.audit(client)?;
        if links.len() != INBOXES {
            breach!("the pool has the links {links:?}")?;
        }
        let check = |link: &Link| self.check(inbox_no(link)?, |it| it.check_finished(link.tail));
        Ok(links.iter().try_for_each(check)?)
    }

    fn queue_work(&self, client: &mut Client, inbox: usize) -> Attempt {
        let request = Request::new("POST", inbox_path(inbox)).body("text/plain", WORK.into());
        let tail = tail_in(&expect(client, &request, &[200, 204])?)?;
        self.with(inbox, |session| session.queued = session.queued.max(tail));
        Ok(())
    }

    fn exists(&self) -> bool {
        self.exists.load(Ordering::SeqCst)
    }

    fn with<T>(&self, no: usize, change: impl FnOnce(&mut Session) -> T) -> T {
        change(&mut self.sessions[no].lock().expect("no worker panics while it has the lock"))
    }

    /// Like [`Self::with`], and names the session in a violation.
    fn check(&self, no: usize, check: impl FnOnce(&mut Session) -> Checked) -> Checked {
        self.with(no, check).map_err(|what| Breach(format!("{}: {what}", session_path(no))))
    }
}

fn inbox_path(no: usize) -> String {
    format!("/{BUCKET}/{INBOX_PREFIX}{no}")
}

fn session_path(no: usize) -> String {
    format!("/{BUCKET}/session-{no}")
}

fn inbox_no(link: &Link) -> Checked<usize> {
    let no = link.name.strip_prefix(INBOX_PREFIX).and_then(|no| no.parse().ok());
    no.filter(|no| *no < INBOXES).ok_or_else(|| Breach(format!("{link:?} is no inbox")))
}

fn tail_in(answer: &Response) -> Checked<u64> {
    let tail = answer.number("stream-next-offset");
    tail.ok_or_else(|| Breach(format!("no offset in {}", answer.brief())))
}
