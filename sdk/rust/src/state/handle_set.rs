//! The forms in which [`update_all`](super::update_all) takes handles, and gives their states.

use std::sync::Arc;
use std::{array, vec};

use super::command::{Events, encode};
use super::definition::{State, VersionedState};
use super::handle::{AsyncStateHandle, Updated};
use super::participant::{AnyHandle, AnyState, AnyUpdated};
use crate::cancellation::Cancellation;
use crate::error::{HeadwaterError, Result};

/// The state handles of [`update_all`](crate::update_all), or references to them.
///
/// The handles of an array or a `Vec` have one type of state. Those of a tuple, which has two to
/// six elements, can have different ones. An element can also be a `Vec`, as for an order and the
/// stock of its articles. Other crates cannot implement this trait.
///
/// | handles | `States` | `Events` | `Updated` |
/// | --- | --- | --- | --- |
/// | array | `[Arc<S>; N]` | `[Vec<S::Event>; N]` | `[Updated<S>; N]` |
/// | `Vec` | `Vec<Arc<S>>` | `Vec<Vec<S::Event>>` | `Vec<Updated<S>>` |
/// | tuple | `(Arc<A>, Arc<B>)` | `(Vec<A::Event>, Vec<B::Event>)` | `(Updated<A>, Updated<B>)` |
/// | `Vec` in a tuple | `(_, Vec<Arc<B>>)` | `(_, Vec<Vec<B::Event>>)` | `(_, Vec<Updated<B>>)` |
pub trait HandleSet {
    /// What `decide` gets.
    type States;
    /// What `decide` returns.
    type Events;
    /// The result of the update.
    type Updated;

    #[doc(hidden)]
    fn erase(&self) -> Vec<Erased<'_>>;
    #[doc(hidden)]
    fn states(&self, states: &mut States) -> Self::States;
    #[doc(hidden)]
    fn encode(&self, events: Self::Events) -> Result<Events>;
    #[doc(hidden)]
    fn updated(&self, results: &mut Results) -> Result<Self::Updated>;
}

/// Each set takes one value for each of its handles, and leaves the rest to the next set.
type States = vec::IntoIter<AnyState>;
type Results = vec::IntoIter<AnyUpdated>;

/// An asynchronous or blocking state handle, or a reference to one.
pub trait Member {
    /// The type of its state.
    type State: VersionedState;

    /// The handle without that type.
    fn erase(&self) -> Erased<'_>;
}

/// A [`Member`] without the type of its state.
pub struct Erased<'a> {
    pub(super) handle: &'a dyn AnyHandle,
    pub(super) cancellation: Option<&'a Cancellation>,
}

impl<'a> Erased<'a> {
    pub(crate) fn with_cancellation(self, cancellation: Option<&'a Cancellation>) -> Self {
        Self { cancellation, ..self }
    }
}

impl<S: VersionedState> Member for AsyncStateHandle<S> {
    type State = S;

    fn erase(&self) -> Erased<'_> {
        Erased { handle: self, cancellation: None }
    }
}

impl<M: Member> Member for &M {
    type State = M::State;

    fn erase(&self) -> Erased<'_> {
        Member::erase(*self)
    }
}

/// The usual element of a tuple.
impl<M: Member> HandleSet for M {
    type States = Arc<M::State>;
    type Events = Vec<<M::State as State>::Event>;
    type Updated = Updated<M::State>;

    fn erase(&self) -> Vec<Erased<'_>> {
        vec![Member::erase(self)]
    }

    fn states(&self, states: &mut States) -> Self::States {
        next(states).downcast()
    }

    fn encode(&self, events: Self::Events) -> Result<Events> {
        Ok(vec![encode(&events)?])
    }

    fn updated(&self, results: &mut Results) -> Result<Self::Updated> {
        next(results).downcast()
    }
}

impl<M: Member> HandleSet for Vec<M> {
    type States = Vec<Arc<M::State>>;
    type Events = Vec<Vec<<M::State as State>::Event>>;
    type Updated = Vec<Updated<M::State>>;

    fn erase(&self) -> Vec<Erased<'_>> {
        self.iter().map(Member::erase).collect()
    }

    fn states(&self, states: &mut States) -> Self::States {
        states.take(self.len()).map(AnyState::downcast).collect()
    }

    fn encode(&self, events: Self::Events) -> Result<Events> {
        // In a tuple, a further list would go to the stream of the next element.
        if events.len() > self.len() && events.iter().any(|events| !events.is_empty()) {
            let problem = "`decide` has returned more lists of events than it got states";
            return Err(HeadwaterError::bad_argument(problem));
        }
        events.iter().take(self.len()).map(|events| encode(events)).collect()
    }

    fn updated(&self, results: &mut Results) -> Result<Self::Updated> {
        results.take(self.len()).map(AnyUpdated::downcast).collect()
    }
}

impl<M: Member, const N: usize> HandleSet for [M; N] {
    type States = [Arc<M::State>; N];
    type Events = [Vec<<M::State as State>::Event>; N];
    type Updated = [Updated<M::State>; N];

    fn erase(&self) -> Vec<Erased<'_>> {
        self.iter().map(Member::erase).collect()
    }

    fn states(&self, states: &mut States) -> Self::States {
        array::from_fn(|_| next(states).downcast())
    }

    fn encode(&self, events: Self::Events) -> Result<Events> {
        events.iter().map(|events| encode(events)).collect()
    }

    fn updated(&self, results: &mut Results) -> Result<Self::Updated> {
        let results: Vec<_> = results.take(N).map(AnyUpdated::downcast).collect::<Result<_>>()?;
        let mut results = results.into_iter();
        Ok(array::from_fn(|_| next(&mut results)))
    }
}

fn next<T>(values: &mut vec::IntoIter<T>) -> T {
    values.next().expect("a value for each handle")
}

macro_rules! tuple_of_handles {
    ($($set:ident $place:tt),+) => {
        impl<$($set: HandleSet),+> HandleSet for ($($set,)+) {
            type States = ($($set::States,)+);
            type Events = ($($set::Events,)+);
            type Updated = ($($set::Updated,)+);

            fn erase(&self) -> Vec<Erased<'_>> {
                [$(self.$place.erase()),+].into_iter().flatten().collect()
            }

            fn states(&self, states: &mut States) -> Self::States {
                ($(self.$place.states(states),)+)
            }

            fn encode(&self, events: Self::Events) -> Result<Events> {
                Ok([$(self.$place.encode(events.$place)?),+].into_iter().flatten().collect())
            }

            fn updated(&self, results: &mut Results) -> Result<Self::Updated> {
                Ok(($(self.$place.updated(results)?,)+))
            }
        }
    };
}

tuple_of_handles!(A 0, B 1);
tuple_of_handles!(A 0, B 1, C 2);
tuple_of_handles!(A 0, B 1, C 2, D 3);
tuple_of_handles!(A 0, B 1, C 2, D 3, E 4);
tuple_of_handles!(A 0, B 1, C 2, D 3, E 4, F 5);
