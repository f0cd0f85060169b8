//! The alarm of a pool's stream during one turn.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;

use crate::error::{HeadwaterError, Result};

/// In an ack, this time clears the alarm.
const NO_ALARM: u64 = 0;
/// The server's limit.
const MAX_TIME_MS: u64 = (1 << 53) - 1;

/// Its times are Unix milliseconds.
pub(super) struct Alarm {
    /// The time of a due alarm, until it has rung, or a finished batch has changed it.
    due_at: Option<u64>,
    setter: Setter,
}

/// What a handler sets the alarm with.
#[derive(Debug, Clone)]
pub(super) enum Setter {
    NoPool,
    /// It would accept an ack, and ignore its alarm.
    OldServer,
    Pool(Arc<Mutex<Request>>),
}

#[derive(Debug, Default)]
pub(super) struct Request {
    is_in_handler: bool,
    time_ms: Option<u64>,
}

impl Alarm {
    pub(super) const NO_POOL: Self = Self { due_at: None, setter: Setter::NoPool };

    /// Takes the members of a pool's wake.
    pub(super) fn of_wake(alarm_at_ms: Option<u64>, alarm_due: Option<bool>) -> Self {
        let setter = alarm_due.map_or(Setter::OldServer, |_| Setter::Pool(Arc::default()));
        Self { due_at: alarm_at_ms.filter(|_| alarm_due == Some(true)), setter }
    }

    pub(super) fn is_due(&self) -> bool {
        self.due_at.is_some()
    }

    /// The time of a due alarm, for the next batch.
    pub(super) fn ring(&mut self) -> Option<SystemTime> {
        self.due_at.take().map(|time_ms| UNIX_EPOCH + Duration::from_millis(time_ms))
    }

    /// Precedes a handler. If its batch `rings`, the alarm is cleared unless it sets another.
    pub(super) fn open(&self, rings: bool) -> Setter {
        if let Setter::Pool(request) = &self.setter {
            *request.lock() = Request { is_in_handler: true, time_ms: rings.then_some(NO_ALARM) };
        }
        self.setter.clone()
    }

    /// Follows a handler, and returns what it has set.
    pub(super) fn close(&mut self) -> Option<u64> {
        let Setter::Pool(request) = &self.setter else { return None };
        let time_ms = std::mem::take(&mut *request.lock()).time_ms?;
        self.due_at = self.due_at.filter(|due_at| *due_at == time_ms);
        Some(time_ms)
    }
}

impl Setter {
    pub(super) fn set(&self, time: Option<SystemTime>) -> Result<()> {
        let mut request = match self {
            Self::NoPool => return Err(HeadwaterError::bad_argument("only a pool has alarms")),
            Self::OldServer => {
                let detail = "an alarm needs a server of version 0.14.0 or later".to_owned();
                return Err(HeadwaterError::refused(409, "UPGRADE_INCOMPLETE", detail));
            }
            Self::Pool(request) => request.lock(),
        };
        if !request.is_in_handler {
            let detail = "`set_alarm` works only while its handler runs";
            return Err(HeadwaterError::bad_argument(detail));
        }
        request.time_ms = Some(time.map_or(Ok(NO_ALARM), unix_ms)?);
        Ok(())
    }
}

/// Rounds up, so that an alarm never rings before the handler's own deadline.
fn unix_ms(time: SystemTime) -> Result<u64> {
    let nanos = time.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
    match u64::try_from(nanos.div_ceil(1_000_000)) {
        Ok(time_ms @ ..=MAX_TIME_MS) => Ok(time_ms.max(NO_ALARM + 1)),
        _ => Err(HeadwaterError::bad_argument("the time of the alarm is too far in the future")),
    }
}
