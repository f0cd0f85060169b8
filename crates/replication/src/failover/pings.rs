//! Whether the owner still sends frames on the uplinks of a standby.
//!
//! Each worker thread of a standby has an uplink, and sends a ping on it at each *tick*, twice a
//! second. The worker counts its ticks since the last frame on any uplink. It counts ticks and not
//! time, because a standby that was paused would otherwise blame the owner.

use std::time::Duration;

/// The owner is quiet after this many ticks in a row without a frame.
const QUIET_TICKS: u32 = 2;

/// The owner is silent after this many. A pause of 2 s costs at most four.
const SILENT_TICKS: u32 = 5;

/// An uplink reports at most one frame in this time, since each report takes a lock.
const REPORT_INTERVAL: Duration = Duration::from_millis(100);

/// What the uplinks of a standby say about the owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum UplinkSign {
    /// They say nothing: the standby has no uplink, or the owner has announced its stop.
    #[default]
    Unknown,
    /// Frames arrive.
    Alive,
    /// No frame has arrived for about a second. The standby watches the store closely.
    Quiet,
    /// No frame has arrived for about 2.5 s, as if the owner's machine were lost.
    Silent,
    /// An uplink has just ended, and the owner refuses a new one, as if its process had died.
    Lost,
}

impl UplinkSign {
    /// Whether an uplink is open, but the owner does not answer its pings.
    pub(super) fn misses_pings(self) -> bool {
        matches!(self, Self::Quiet | Self::Silent)
    }
}

/// What one uplink has counted. A new uplink begins with the default.
#[derive(Debug, Clone, Copy, Default)]
pub struct Ticks {
    /// [`Pings::frames`] at the last tick.
    frames: u64,
    missed: u32,
}

/// Chooses the frames that one uplink reports.
#[derive(Debug, Clone, Copy, Default)]
pub struct FrameReports {
    next_at: Duration,
}

impl FrameReports {
    /// Whether the frame that arrives `now` has to be passed to [`super::Contact::note_frame`].
    pub fn is_due(&mut self, now: Duration) -> bool {
        let is_due = now >= self.next_at;
        if is_due {
            self.next_at = now + REPORT_INTERVAL;
        }
        is_due
    }
}

/// What all uplinks to one owner have counted.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Pings {
    /// The number of reported frames.
    frames: u64,
    /// The most ticks of one uplink since the last of them. `None` without an uplink.
    missed: Option<u32>,
}

impl Pings {
    pub(super) fn note_frame(&mut self) {
        (self.frames, self.missed) = (self.frames + 1, Some(0));
    }

    pub(super) fn note_tick(&mut self, ticks: &mut Ticks) {
        let missed = if ticks.frames == self.frames { ticks.missed.saturating_add(1) } else { 0 };
        *ticks = Ticks { frames: self.frames, missed };
        self.missed = self.missed.max(Some(missed));
    }

    /// Another uplink that is still open reports its count again at its next tick.
    pub(super) fn note_uplink_end(&mut self) {
        self.missed = None;
    }

    pub(super) fn sign(&self) -> UplinkSign {
        match self.missed {
            None => UplinkSign::Unknown,
            Some(..QUIET_TICKS) => UplinkSign::Alive,
            Some(QUIET_TICKS..SILENT_TICKS) => UplinkSign::Quiet,
            Some(SILENT_TICKS..) => UplinkSign::Silent,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::UplinkSign::{Alive, Quiet, Silent, Unknown};
    use super::*;

    fn tick(pings: &mut Pings, ticks: &mut Ticks) -> UplinkSign {
        pings.note_tick(ticks);
        pings.sign()
    }

    #[test]
    fn the_owner_is_quiet_after_two_ticks_without_a_frame_and_silent_after_five() {
        let (mut pings, mut ticks) = (Pings::default(), Ticks::default());
        pings.note_frame();
        let signs = [(); 7].map(|()| tick(&mut pings, &mut ticks));
        assert_eq!(signs, [Alive, Alive, Quiet, Quiet, Quiet, Silent, Silent]);
        pings.note_frame();
        assert_eq!(pings.sign(), Alive);
        pings.note_uplink_end();
        assert_eq!(pings.sign(), Unknown);
    }

    #[test]
    fn the_ticks_of_several_uplinks_do_not_add_up() {
        let (mut pings, mut uplinks) = (Pings::default(), [Ticks::default(); 8]);
        pings.note_frame();
        for _ in 0..5 {
            for ticks in &mut uplinks {
                assert_ne!(tick(&mut pings, ticks), Silent);
            }
        }
        assert_eq!(tick(&mut pings, &mut uplinks[3]), Silent);
    }

    #[test]
    fn an_uplink_reports_ten_frames_a_second_at_most() {
        let mut reports = FrameReports::default();
        assert_eq!((0..1_000).filter(|ms| reports.is_due(Duration::from_millis(*ms))).count(), 10);
    }
}
