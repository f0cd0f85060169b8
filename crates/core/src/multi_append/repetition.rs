//! Atomic requests of which only a part is a repetition (`protocol.md` §28.1). A repetition is
//! skipped with its condition, so storing the rest can store half a transaction.

use std::collections::HashSet;

use super::StreamAppend;
use crate::command::Receipt;
use crate::ids::StreamName;
use crate::refusal::Refusal;

/// The index of the first repeated append, if the request repeats a producer's batch and would
/// store another append. It is `None` too if the request only resumes: each new append follows a
/// repetition of its producer on its stream, and no repetition has a condition.
pub(super) fn partial_repetition(
    appends: &[StreamAppend],
    results: &[Result<Receipt, Refusal>],
) -> Option<usize> {
    let index = results.iter().position(|result| Effect::of(result) == Effect::Repeated)?;
    let mut repeated = HashSet::new();
    let mut skips_condition = false;
    let mut stores = false;
    let mut only_resumes = true;
    for (append, result) in appends.iter().zip(results) {
        let producer = producer_on_stream(append);
        match Effect::of(result) {
            Effect::Repeated => {
                repeated.extend(producer);
                skips_condition |= has_condition(append);
            }
            Effect::Stored => {
                stores = true;
                only_resumes &= producer.is_some_and(|producer| repeated.contains(&producer));
            }
            Effect::Neutral => {}
        }
    }
    (stores && (skips_condition || !only_resumes)).then_some(index)
}

/// What one append does.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Effect {
    Stored,
    /// Its producer's batch was stored before.
    Repeated,
    /// It changes nothing for another reason, such as a create of an existing stream.
    Neutral,
}

impl Effect {
    fn of(result: &Result<Receipt, Refusal>) -> Self {
        match result {
            Ok(Receipt::Appended(receipt)) if !receipt.repeated => Self::Stored,
            Ok(Receipt::Appended(receipt)) if receipt.producer.is_some() => Self::Repeated,
            Ok(Receipt::Created(receipt)) if receipt.fresh => Self::Stored,
            _ => Self::Neutral,
        }
    }
}

fn producer_on_stream(append: &StreamAppend) -> Option<(&StreamName, &str)> {
    let stamp = append.append().producer.as_ref()?;
    Some((append.name(), &stamp.id))
}

/// The incarnation does not count, because it is checked for a repetition too.
fn has_condition(append: &StreamAppend) -> bool {
    let (conditions, _) = append.options();
    conditions.is_some_and(|conditions| conditions.expected_offset.is_some())
}
