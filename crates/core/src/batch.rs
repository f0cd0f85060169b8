//! A batch (`protocol.md` §19): appends to one stream without other writes in between, each of them
//! decided separately.

use crate::command::{Command, Decision, Undecided, View};
use crate::refusal::Refusal;
use crate::state::Now;
use crate::stream::append::Append;
use crate::stream::condition::Conditions;

/// The conditions of a batch, which apply to its first append that is not a repetition.
#[derive(Debug)]
pub struct Batch(Conditions);

impl Batch {
    /// A batch before its first append.
    pub fn new(conditions: Conditions) -> Self {
        Self(conditions)
    }

    /// Decides the next append. If its refusal [is of the whole batch](Refusal::is_of_whole_batch),
    /// nothing has been appended.
    pub fn decide(
        &mut self,
        append: Append,
        view: &View<'_>,
        now: Now,
    ) -> (Command, Result<Decision, Refusal>) {
        let bytes = append.body.stored_bytes() as u64;
        let command = Command::Append(append).only_if(self.0.clone());
        let decision = command.decide(view, now).map_err(|undecided| match undecided {
            Undecided::Refuse(refusal) => refusal,
            Undecided::Widen(_) | Undecided::Stale => {
                unreachable!("an append needs only the shard of its stream")
            }
        });
        if let Ok(Decision::Repeat(_)) = decision {
            // A repetition changes the offset at which the rest begins.
            self.0.expected_offset = self.0.expected_offset.map(|offset| offset.plus(bytes));
        }
        (command, decision)
    }

    /// Records that an append is written, so that the later ones have no conditions.
    pub fn mark_written(&mut self) {
        self.0 = Conditions::default();
    }
}
