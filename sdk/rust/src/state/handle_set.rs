//! The forms in which [`update_all`](super::update_all) takes handles, and gives their states.

use std::array;
use std::sync::Arc;

use super::command::{Events, encode};
use super::handle::{AsyncStateHandle, Updated};
use super::loader::State;
use super::participant::{AnyHandle, AnyState, AnyUpdated};
use super::version::VersionedState;
use crate::cancellation::Cancellation;
use crate::error::Result;

/// The state handles of [`update_all`](crate::update_all), or references to them.
///
/// The handles of an array or a `Vec` have one type of state. Those of a tuple, which has two to
/// six, can have different ones. Other crates cannot implement this trait.
///
/// | handles | `States` | `Events` | `Updated` |
/// | --- | --- | --- | --- |
/// | array | `[Arc<S>; N]` | `[Vec<S::Event>; N]` | `[Updated<S>; N]` |
/// | `Vec` | `Vec<Arc<S>>` | `Vec<Vec<S::Event>>` | `Vec<Updated<S>>` |
/// | tuple | `(Arc<A>, Arc<B>)` | `(Vec<A::Event>, Vec<B::Event>)` | `(Updated<A>, Updated<B>)` |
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
    fn states(states: Vec<AnyState>) -> Self::States;
    #[doc(hidden)]
    fn encode(events: Self::Events) -> Result<Events>;
    #[doc(hidden)]
    fn updated(results: Vec<AnyUpdated>) -> Result<Self::Updated>;
}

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
        M::erase(self)
    }
}

impl<M: Member> HandleSet for Vec<M> {
    type States = Vec<Arc<M::State>>;
    type Events = Vec<Vec<<M::State as State>::Event>>;
    type Updated = Vec<Updated<M::State>>;

    fn erase(&self) -> Vec<Erased<'_>> {
        self.iter().map(M::erase).collect()
    }

    fn states(states: Vec<AnyState>) -> Self::States {
        states.into_iter().map(AnyState::downcast).collect()
    }

    fn encode(events: Self::Events) -> Result<Events> {
        events.iter().map(|events| encode(events)).collect()
    }

    fn updated(results: Vec<AnyUpdated>) -> Result<Self::Updated> {
        results.into_iter().map(AnyUpdated::downcast).collect()
    }
}

impl<M: Member, const N: usize> HandleSet for [M; N] {
    type States = [Arc<M::State>; N];
    type Events = [Vec<<M::State as State>::Event>; N];
    type Updated = [Updated<M::State>; N];

    fn erase(&self) -> Vec<Erased<'_>> {
        self.iter().map(M::erase).collect()
    }

    fn states(states: Vec<AnyState>) -> Self::States {
        to_array(Vec::<M>::states(states))
    }

    fn encode(events: Self::Events) -> Result<Events> {
        Vec::<M>::encode(events.into())
    }

    fn updated(results: Vec<AnyUpdated>) -> Result<Self::Updated> {
        Vec::<M>::updated(results).map(to_array)
    }
}

fn to_array<T, const N: usize>(values: Vec<T>) -> [T; N] {
    let mut values = values.into_iter();
    array::from_fn(|_| values.next().expect("a value for each handle"))
}

macro_rules! tuple_of_handles {
    ($($member:ident $value:ident),+) => {
        impl<$($member: Member),+> HandleSet for ($($member,)+) {
            type States = ($(Arc<$member::State>,)+);
            type Events = ($(Vec<<$member::State as State>::Event>,)+);
            type Updated = ($(Updated<$member::State>,)+);

            fn erase(&self) -> Vec<Erased<'_>> {
                let ($($value,)+) = self;
                vec![$($member::erase($value)),+]
            }

            fn states(states: Vec<AnyState>) -> Self::States {
                let [$($value),+] = to_array(states);
                ($($value.downcast(),)+)
            }

            fn encode(($($value,)+): Self::Events) -> Result<Events> {
                Ok(vec![$(encode(&$value)?),+])
            }

            fn updated(results: Vec<AnyUpdated>) -> Result<Self::Updated> {
                let [$($value),+] = to_array(results);
                Ok(($($value.downcast()?,)+))
            }
        }
    };
}

tuple_of_handles!(A first, B second);
tuple_of_handles!(A first, B second, C third);
tuple_of_handles!(A first, B second, C third, D fourth);
tuple_of_handles!(A first, B second, C third, D fourth, E fifth);
tuple_of_handles!(A first, B second, C third, D fourth, E fifth, F sixth);
