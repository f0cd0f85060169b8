//! Keeps a worker's encoders for its next responses. The memory of a new encoder comes from the
//! kernel page by page, which takes longer than the compression of a short response.
//!
//! An encoder still has a part of its last input in memory. So [`SpareEncoders::clear`] ends the
//! reuse of all that exist, and erased data stays in none for long.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The most spare encoders of one coding that a worker keeps.
const SPARES_MAX: usize = 8;

/// An encoder that can begin again.
pub(super) trait Reusable: Sized {
    fn create() -> io::Result<Self>;

    /// Afterwards, the output must not depend on earlier input.
    fn restart(&mut self) -> io::Result<()>;
}

/// The spare encoders of one worker, for one coding.
pub(super) struct SpareEncoders<E> {
    /// Limits the spare encoders of all workers.
    places: Arc<Semaphore>,
    state: Mutex<State<E>>,
}

struct State<E> {
    spares: Vec<(E, OwnedSemaphorePermit)>,
    /// How often the spare encoders were cleared.
    generation: u64,
}

/// An encoder in use. If this is dropped, as after an error, the encoder is not used again.
pub(super) struct Borrowed<E> {
    pub(super) encoder: E,
    /// Where it returns to, and the generation at its creation.
    origin: Option<(Arc<SpareEncoders<E>>, u64)>,
}

impl<E: Reusable> SpareEncoders<E> {
    pub(super) fn new(places: &Arc<Semaphore>) -> Arc<Self> {
        let state = Mutex::new(State { spares: Vec::new(), generation: 0 });
        Arc::new(Self { places: Arc::clone(places), state })
    }

    /// A spare encoder, or else a new one.
    pub(super) fn take(self: &Arc<Self>) -> io::Result<Borrowed<E>> {
        let (spare, generation) = {
            let mut state = self.state.lock();
            (state.spares.pop(), state.generation)
        };
        let encoder = match spare {
            Some((mut encoder, _place)) => encoder.restart().map(|()| encoder)?,
            None => E::create()?,
        };
        Ok(Borrowed { encoder, origin: Some((Arc::clone(self), generation)) })
    }

    /// Frees the spare encoders. Those in use are freed when they are given back.
    pub(super) fn clear(&self) {
        let mut state = self.state.lock();
        state.spares.clear();
        state.generation += 1;
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.state.lock().spares.len()
    }
}

impl<E> Borrowed<E> {
    /// An encoder that is used only once.
    pub(super) fn single_use(encoder: E) -> Self {
        Self { encoder, origin: None }
    }

    /// Keeps the encoder for another response, if there is a place for it.
    pub(super) fn give_back(self) {
        let Some((origin, generation)) = self.origin else { return };
        let mut state = origin.state.lock();
        if state.generation == generation
            && state.spares.len() < SPARES_MAX
            && let Ok(place) = Arc::clone(&origin.places).try_acquire_owned()
        {
            state.spares.push((self.encoder, place));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::limits::permits;

    /// Counts its restarts.
    struct Counter(u32);

    impl Reusable for Counter {
        fn create() -> io::Result<Self> {
            Ok(Self(0))
        }

        fn restart(&mut self) -> io::Result<()> {
            self.0 += 1;
            Ok(())
        }
    }

    fn use_at_once(spares: &Arc<SpareEncoders<Counter>>, count: usize) {
        let in_use: Vec<_> = (0..count).map(|_| spares.take().unwrap()).collect();
        in_use.into_iter().for_each(Borrowed::give_back);
    }

    #[test]
    fn only_an_encoder_that_was_given_back_is_restarted_and_reused() {
        let spares = SpareEncoders::new(&permits(1));
        use_at_once(&spares, 1);
        assert_eq!(spares.take().unwrap().encoder.0, 1);
        assert_eq!(spares.take().unwrap().encoder.0, 0);
    }

    #[test]
    fn each_worker_has_a_limit_and_so_have_all_together() {
        let places = permits(SPARES_MAX + 2);
        let workers = [(); 2].map(|()| SpareEncoders::new(&places));
        for worker in &workers {
            use_at_once(worker, 2 * SPARES_MAX);
        }
        assert_eq!(workers.map(|worker| worker.len()), [SPARES_MAX, 2]);
    }

    #[test]
    fn no_encoder_from_before_a_clearing_is_kept() {
        let places = permits(2);
        let spares = SpareEncoders::new(&places);
        use_at_once(&spares, 2);
        let in_use = spares.take().unwrap();
        spares.clear();
        in_use.give_back();
        assert_eq!((spares.len(), places.available_permits()), (0, 2));
    }
}
