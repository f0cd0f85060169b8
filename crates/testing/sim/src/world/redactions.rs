//! Redactions at the worst moment, and what they mean for the readers that have already begun.

use headwater_core::command::Command;

use super::World;
use crate::model::{Action, Answer, Change};
use crate::oracle::Check;

/// Enough for a whole compaction in most simulations.
const MAINTENANCE_STEPS: usize = 20;

impl World {
    /// Lets compaction run while a redaction is only queued. A crash can still lose it, so no file
    /// may have its masks, and no read either.
    pub(super) fn compact_during_redaction(&mut self) -> Check {
        self.begin_checkpoint()?;
        self.commit_all()?;
        let action = self.workload.redaction(&self.history.live).filter(|_| !self.down);
        let Some(action) = action else { return Ok(()) };
        let name = action.command.stream().expect("a redaction names its stream").clone();
        self.submit(action)?;
        if !self.down {
            self.finish_checkpoint()?;
        }
        let segments = self.segments();
        for _ in 0..MAINTENANCE_STEPS {
            if self.has_died() {
                return Ok(());
            }
            self.maintain()?;
        }
        if self.history.unsettled() > 0 && self.segments() != segments {
            self.sometimes("segment written before a redaction is durable");
        }
        if self.has_died() { Ok(()) } else { self.read_durable(&name).map(drop) }
    }

    /// Must be called before the model has the change.
    pub(super) fn note_redaction(
        &mut self,
        action: &Action,
        answer: &Answer,
        change: Option<&Change>,
    ) {
        let Command::Redact(redact) = &action.command else { return };
        if *answer == Answer::Refused("REDACTION_BLOCKED") {
            self.sometimes("redaction blocked by a snapshot");
        }
        let Some(Change::Redacted(streams)) = change else { return };
        for slow in &mut self.slow {
            slow.expected.allow_redaction(redact.ranges.ranges());
        }
        let model = &self.history.live;
        let mut starts = redact.ranges.ranges().iter().map(|range| range.start.0);
        let is_of_deleted = starts.any(|at| model.origin(&model.streams[&redact.name], at).hidden);
        for (what, occurs) in [
            ("redaction dropped a snapshot", streams.iter().any(|it| it.snapshot.is_some())),
            ("redaction of a deleted source", is_of_deleted),
            ("redaction of several streams", streams.len() > 1),
        ] {
            if occurs {
                self.sometimes(what);
            }
        }
    }
}
