//! The permission to close an existing stream. A close cannot be undone, so from the level 0.11 of
//! `--defaults` on, it needs `create` as well as `append`.
//!
//! The request alone decides, and not the state of its stream. So no other request can change the
//! result, and a repeated close needs the same permissions as the first one.

use std::time::{Duration, Instant};

use headwater_core::access::{Action, KeyId, Subject};
use headwater_core::ids::StreamName;
use http::StatusCode;
use http::request::Parts;
use parking_lot::Mutex;

use super::Access;
use super::admission::principal;
use crate::auth::Principal;
use crate::http::Failure;

/// Without the level, the log names a credential at most once in this time.
const PERIOD: Duration = Duration::from_mins(1);

/// The most credentials that the log names in one [`PERIOD`].
const CREDENTIALS_MAX: usize = 10;

impl Access {
    /// Checks a request that closes the stream `name`, and may append to it.
    pub(crate) fn check_close(&self, head: &Parts, name: &StreamName) -> Result<(), Failure> {
        let stream = Subject::Stream(name);
        if self.config.close_needs_create {
            return self.check(head, Action::Create, stream).map_err(with_reason);
        }
        if let Some(sender) = principal(head)
            && !sender.may(Action::Create, stream)
            && self.close_warnings.is_due(Sender::of(sender), Instant::now())
        {
            tracing::warn!(
                stream = name.key(),
                credential = sender.kind_name(),
                key_id = sender.key_id().map(tracing::field::display),
                subject = sender.subject(),
                "a credential without the action create closes a stream; defaults = \"0.11\" \
                 would refuse that"
            );
        }
        Ok(())
    }
}

/// Tells a client that may append why this append is forbidden.
fn with_reason(mut failure: Failure) -> Failure {
    if let Failure::Problem(problem, _) = &mut failure
        && problem.status == StatusCode::FORBIDDEN
    {
        problem.detail.push_str(" Closing a stream needs the action create as well as append.");
    }
    failure
}

/// What tells credentials apart in the log. An anonymous request has neither member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Sender {
    key: Option<KeyId>,
    user: Option<u64>,
}

impl Sender {
    fn of(principal: &Principal) -> Self {
        Self { key: principal.key_id(), user: principal.user() }
    }
}

/// Limits the warnings about closes that the level would refuse. One busy credential does not hide
/// the others.
#[derive(Default)]
pub(super) struct CloseWarnings(Mutex<Period>);

#[derive(Default)]
struct Period {
    ends_at: Option<Instant>,
    logged: Vec<Sender>,
}

impl CloseWarnings {
    fn is_due(&self, sender: Sender, now: Instant) -> bool {
        let mut period = self.0.lock();
        if period.ends_at.is_none_or(|end| now >= end) {
            period.ends_at = Some(now + PERIOD);
            period.logged.clear();
        }
        let is_due = period.logged.len() < CREDENTIALS_MAX && !period.logged.contains(&sender);
        if is_due {
            period.logged.push(sender);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_period_names_each_credential_once_and_only_a_few() {
        let warnings = CloseWarnings::default();
        let user = |number| Sender { key: None, user: Some(number) };
        let start = Instant::now();
        for now in [start, start + PERIOD] {
            let repeated = (0..100).filter(|_| warnings.is_due(user(0), now));
            assert_eq!(repeated.count(), 1);
            let others = (1..100).filter(|number| warnings.is_due(user(*number), now));
            assert_eq!(others.count(), CREDENTIALS_MAX - 1);
        }
    }
}
