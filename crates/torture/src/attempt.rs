//! Sequences of requests that end at the first violation, or when the server stops.

use std::thread;
use std::time::Duration;

use headwater_plain_http::{Lost, Request, Response};

use crate::client::Client;
use crate::judge::RoundContext;
use crate::log::Breach;
use crate::world::World;

/// Pause between two attempts, which leaves time for writers and readers.
pub const PAUSE: Duration = Duration::from_millis(15);

/// Why an attempt has ended early.
#[derive(Debug)]
pub enum Failure {
    /// The outcome of a request is unknown. This is a violation only during an audit.
    Unanswered(String),
    /// A guarantee is violated.
    Violation(String),
}

/// Result of an attempt.
pub type Attempt<T = ()> = Result<T, Failure>;

impl Failure {
    /// The failure of a request without a response.
    pub fn lost(request: &Request, lost: &Lost) -> Self {
        let what = format!("no response to {}: {lost:?}", request.brief());
        if lost.is_hang() { Self::Violation(what) } else { Self::Unanswered(what) }
    }
}

impl From<Breach> for Failure {
    fn from(Breach(what): Breach) -> Self {
        Self::Violation(what)
    }
}

impl From<Failure> for Breach {
    fn from((Failure::Unanswered(what) | Failure::Violation(what)): Failure) -> Self {
        Self(what)
    }
}

/// Sends a request, whose response must have one of `statuses`.
pub fn expect(client: &mut Client, request: &Request, statuses: &[u16]) -> Attempt<Response> {
    let answer = client.call(request).map_err(|lost| Failure::lost(request, &lost))?;
    check_status(request, answer, statuses)
}

/// Returns the response if it has one of `statuses`.
pub fn check_status(request: &Request, answer: Response, statuses: &[u16]) -> Attempt<Response> {
    let what = || format!("{}: unexpected response: {}", request.brief(), answer.brief());
    match answer.status {
        status if statuses.contains(&status) => Ok(answer),
        503 | 507 => Err(Failure::Unanswered(what())),
        _ => Err(Failure::Violation(what())),
    }
}

impl RoundContext<'_> {
    /// Repeats an attempt until the round is over, or up to its first violation.
    pub fn repeat(&self, who: &str, mut attempt: impl FnMut(&mut Client) -> Attempt) {
        let mut client = Client::new(self.addresses);
        while self.is_running() {
            if let violation @ Err(Failure::Violation(_)) = attempt(&mut client) {
                return self.world.require(who, violation);
            }
            thread::sleep(PAUSE);
        }
    }
}

impl World {
    /// Records any failure of an attempt as a violation.
    pub fn require(&self, who: &str, attempt: Attempt) {
        if let Err(failure) = attempt {
            self.breach(format!("{who}: {}", Breach::from(failure)));
        }
    }
}
