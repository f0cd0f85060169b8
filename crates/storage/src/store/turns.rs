//! A survey and a purge read the tables of all segments, which may be in an object store.
//! They do so in short turns. The pause after a turn is as long as the turn, and belongs to
//! compaction, expiry and all other maintenance.

/// A turn ends after this many milliseconds.
const TURN_MS: u64 = 50;
/// The longest pause in milliseconds.
const PAUSE_MS_MAX: u64 = 1_000;

/// The current turn or pause, in node time.
#[derive(Default)]
pub(super) struct Turns {
    began: Option<u64>,
    paused_until: u64,
}

impl Turns {
    /// Whether a table may be read now. Begins or ends a turn if that is due.
    pub(super) fn may_read(&mut self, now: u64) -> bool {
        if now < self.paused_until {
            return false;
        }
        let taken = now.saturating_sub(*self.began.get_or_insert(now));
        if taken >= TURN_MS {
            self.end();
            self.paused_until = now.saturating_add(taken.min(PAUSE_MS_MAX));
        }
        taken < TURN_MS
    }

    /// Ends the turn without a pause.
    pub(super) fn end(&mut self) {
        self.began = None;
    }
}
