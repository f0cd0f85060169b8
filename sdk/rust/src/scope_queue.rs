//! The calls that write one scope stream. They take turns, and those that wait share an attempt.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::error::{HeadwaterError, Result};

/// After this time, a call starts beside the earlier attempt, whose `load` may hang.
const MAX_WAIT: Duration = Duration::from_secs(2);
const MAX_ATTEMPTS: u32 = 1000;

/// Only streams with unfinished calls have a queue.
#[derive(Clone, Default)]
pub(crate) struct ScopeQueues(Arc<Mutex<HashMap<String, watch::Sender<Queue>>>>);

/// A newer call has a higher number.
type Number = u64;

#[derive(Default)]
struct Queue {
    calls: BTreeMap<Number, Call>,
    next_number: Number,
    /// The leader of the newest attempt, while that runs.
    current: Option<Number>,
}

struct Call {
    state: State,
    overtaken: u32,
}

#[derive(Clone, PartialEq, Eq)]
enum State {
    Waiting,
    /// The call runs an attempt. All calls below the number `end` have begun before it, including
    /// the calls of an earlier attempt that still runs.
    Leading {
        end: Number,
    },
    Sharing {
        leader: Number,
    },
    Done(Result<()>),
}

/// A call's place in its queue. Dropping it cancels only this call.
pub(crate) struct Place {
    queues: ScopeQueues,
    stream: String,
    queue: watch::Sender<Queue>,
    number: Number,
}

impl ScopeQueues {
    pub(crate) fn join(&self, stream: String) -> Place {
        let mut queues = self.0.lock();
        let queue = queues.entry(stream.clone()).or_default().clone();
        let mut number = 0;
        queue.send_if_modified(|queue| {
            number = queue.next_number;
            queue.next_number += 1;
            queue.calls.insert(number, Call { state: State::Waiting, overtaken: 0 });
            false
        });
        Place { queues: self.clone(), stream, queue, number }
    }
}

impl Place {
    /// The result of the call, or `None` when it has to run an attempt.
    pub(crate) async fn result_or_turn(&self) -> Option<Result<()>> {
        loop {
            let state = self.queue.borrow().state(self.number).cloned();
            match state? {
                State::Done(result) => return Some(result),
                State::Leading { .. } => return None,
                sharing @ State::Sharing { .. } => {
                    self.until(|queue| queue.state(self.number) != Some(&sharing)).await;
                }
                State::Waiting => {
                    let waits = |queue: &Queue| queue.state(self.number) == Some(&State::Waiting);
                    let is_free = self.until(|queue| queue.current.is_none() || !waits(queue));
                    let _is_late = timeout(MAX_WAIT, is_free).await;
                    self.queue.send_if_modified(|queue| waits(queue) && queue.start());
                }
            }
        }
    }

    /// Waits until a later attempt has stored a list, which also serves this call.
    pub(crate) async fn superseded(&self) {
        self.until(|queue| matches!(queue.state(self.number), Some(State::Done(_)))).await;
    }

    /// This call's attempt has stored a list. An error says what was left out.
    pub(crate) fn stored(&self, result: &Result<()>) {
        self.queue.send_modify(|queue| {
            if let Some(&State::Leading { end }) = queue.state(self.number) {
                let covered = queue.calls.range(..end).map(|(number, _)| *number).collect();
                queue.finish(covered, result);
            }
        });
    }

    /// This call's attempt has failed for all calls that share it.
    pub(crate) fn failed(&self, error: HeadwaterError) {
        self.queue.send_modify(|queue| queue.finish(queue.calls_of(self.number), &Err(error)));
    }

    /// Another writer came first, so the calls of this attempt wait for the next one.
    pub(crate) fn overtaken(&self, error: HeadwaterError) {
        self.queue.send_modify(|queue| {
            let mut exhausted = queue.calls_of(self.number);
            exhausted.retain(|number| {
                queue.calls.get_mut(number).is_some_and(|call| {
                    call.overtaken += 1;
                    call.overtaken >= MAX_ATTEMPTS
                })
            });
            queue.finish(exhausted, &Err(error));
            queue.end_attempt(self.number);
        });
    }

    async fn until(&self, holds: impl FnMut(&Queue) -> bool) {
        // This place keeps the channel open.
        drop(self.queue.subscribe().wait_for(holds).await);
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut queues = self.queues.0.lock();
        self.queue.send_if_modified(|queue| {
            let was_leading = queue.end_attempt(self.number);
            queue.calls.remove(&self.number);
            if queue.calls.is_empty() {
                queues.remove(&self.stream);
            }
            was_leading
        });
    }
}

impl Queue {
    fn state(&self, number: Number) -> Option<&State> {
        self.calls.get(&number).map(|call| &call.state)
    }

    /// Starts an attempt for the waiting calls, which the newest of them runs.
    fn start(&mut self) -> bool {
        let mut waiting = self.calls.iter_mut().filter(|(_, call)| call.state == State::Waiting);
        let Some((&leader, newest)) = waiting.next_back() else { return false };
        newest.state = State::Leading { end: self.next_number };
        for (_, call) in waiting {
            call.state = State::Sharing { leader };
        }
        self.current = Some(leader);
        true
    }

    /// The calls that take part in the attempt of `leader`, oldest first.
    fn calls_of(&self, leader: Number) -> Vec<Number> {
        if !matches!(self.state(leader), Some(State::Leading { .. })) {
            return Vec::new();
        }
        let sharing = self.calls.iter().filter(|(_, call)| call.state == State::Sharing { leader });
        sharing.map(|(number, _)| *number).chain([leader]).collect()
    }

    fn finish(&mut self, numbers: Vec<Number>, result: &Result<()>) {
        for number in numbers {
            self.end_attempt(number);
            if let Some(call) = self.calls.get_mut(&number)
                && !matches!(call.state, State::Done(_))
            {
                call.state = State::Done(result.clone());
            }
        }
    }

    /// If this call runs an attempt, its unfinished calls wait for the next one.
    fn end_attempt(&mut self, leader: Number) -> bool {
        let numbers = self.calls_of(leader);
        for number in &numbers {
            self.calls.entry(*number).and_modify(|call| call.state = State::Waiting);
        }
        self.current.take_if(|current| *current == leader);
        !numbers.is_empty()
    }
}
