//! The memory budget of responses that clients have not read yet.
//!
//! Small pieces are not counted, which costs only a comparison. If the budget is used up, responses
//! wait before they read more data. The newest one is served first, since the oldest ones mostly
//! belong to clients that would not read either. While a response waits, the slow clients that
//! hold its memory are disconnected sooner than usual.

use std::cell::Cell;
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;

use super::{Budget, Order, Permit, Tenant};

/// Pieces of a response up to this many bytes are not counted. With the default settings, such
/// pieces of all connections together take at most as much as the budget.
pub(crate) const SMALL_BYTES: u64 = 16 * 1024;

/// The size of the buffers into which storage reads files, even if only a part is sent.
const BUFFER_BYTES: u64 = 384 * 1024;

/// While an event is made, its memory is at most this many times the size of its messages.
const EVENT_COPIES: u64 = 3;

tokio::task_local! {
    /// The permit for the data that the current read will return.
    static UNFILLED: Cell<MemoryPermit>;
}

/// The memory budget of all responses.
#[derive(Debug, Clone)]
pub(crate) struct ResponseMemory(Arc<Budget>);

/// A part of the budget, returned when it is dropped. Empty for a small piece.
#[derive(Debug, Default)]
pub(crate) struct MemoryPermit(Option<Permit>);

impl ResponseMemory {
    /// A budget of `bytes_max` bytes. A single larger response is allowed if there is no other.
    pub(crate) fn new(bytes_max: u64) -> Self {
        Self(Budget::new(bytes_max.max(1)))
    }

    /// Waits for the memory of a piece of `bytes` bytes that is read from storage.
    pub(crate) async fn for_piece(&self, tenant: Tenant, bytes: u64) -> MemoryPermit {
        if bytes <= SMALL_BYTES {
            return MemoryPermit::default();
        }
        self.take(tenant, bytes.max(BUFFER_BYTES)).await
    }

    /// Waits for the memory of an event with a message of `bytes` bytes. It covers the message and
    /// its encoded text, which may be slightly longer.
    pub(crate) async fn for_event(&self, tenant: Tenant, bytes: u64) -> MemoryPermit {
        if bytes <= SMALL_BYTES {
            return MemoryPermit::default();
        }
        self.take(tenant, bytes.saturating_mul(EVENT_COPIES)).await
    }

    /// Like [`Self::for_event`], but `None` instead of a wait.
    pub(crate) fn for_event_now(&self, tenant: Tenant, bytes: u64) -> Option<MemoryPermit> {
        if bytes <= SMALL_BYTES {
            return Some(MemoryPermit::default());
        }
        let permit = self.0.take(tenant, bytes.saturating_mul(EVENT_COPIES))?;
        Some(MemoryPermit(Some(permit)))
    }

    async fn take(&self, tenant: Tenant, bytes: u64) -> MemoryPermit {
        let mut permit = self.0.acquire(tenant, bytes.min(self.0.max()), Order::NewestFirst).await;
        permit.resize(bytes);
        MemoryPermit(Some(permit))
    }

    /// Whether responses wait for memory that the clients of `tenant` may hold.
    pub(crate) fn is_short(&self, tenant: Tenant) -> bool {
        self.0.is_needed_from(tenant)
    }

    /// The bytes in use.
    pub(crate) fn taken(&self) -> u64 {
        self.0.used()
    }
}

/// Gives up the permit that [covers](MemoryPermit::covering) the current read while `wait` runs,
/// and takes it again afterwards. Otherwise, reads that wait for their turn to download could take
/// the whole budget.
pub(crate) async fn released_during<T>(
    tenant: Tenant,
    wait: impl Future<Output = Option<T>>,
) -> Option<T> {
    let MemoryPermit(permit) = UNFILLED.try_with(Cell::take).unwrap_or_default();
    let released = permit.map(|it| (ResponseMemory(Arc::clone(it.budget())), it.units()));
    let turn = wait.await?;
    if let Some((response_memory, bytes)) = released {
        let permit = response_memory.take(tenant, bytes).await;
        UNFILLED.with(|unfilled| unfilled.set(permit));
    }
    Some(turn)
}

impl MemoryPermit {
    /// Runs the read whose data the permit is for. See [`released_during`].
    pub(crate) async fn covering<T>(&mut self, read: impl Future<Output = T>) -> T {
        let mut read = pin!(UNFILLED.scope(Cell::new(std::mem::take(self)), read));
        let result = read.as_mut().await;
        *self = read.take_value().map(Cell::into_inner).unwrap_or_default();
        result
    }

    /// Attaches the permit to `bytes`. It is returned when the last reference to them is dropped.
    pub(crate) fn hold(self, bytes: Bytes) -> Bytes {
        if self.0.is_none() || bytes.len() as u64 <= SMALL_BYTES {
            return bytes;
        }
        Bytes::from_owner(ChargedBytes { bytes, _room: self })
    }

    /// Like [`Self::hold`], for one of several pieces that the permit covers together.
    pub(crate) fn share(self: &Arc<Self>, bytes: Bytes) -> Bytes {
        Bytes::from_owner(ChargedBytes { bytes, _room: Arc::clone(self) })
    }

    /// Like [`Self::hold`], for bytes in a buffer of their own: the permit is resized to their
    /// length. Text that consists of line ends is longer than estimated; its memory is in use
    /// already, so it is counted.
    pub(crate) fn fit(mut self, bytes: Bytes) -> Bytes {
        if let Some(permit) = self.0.as_mut().filter(|_| !bytes.is_empty()) {
            permit.resize(bytes.len() as u64);
        }
        self.hold(bytes)
    }
}

struct ChargedBytes<P> {
    bytes: Bytes,
    _room: P,
}

impl<P> AsRef<[u8]> for ChargedBytes<P> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    const MIB: u64 = 1 << 20;

    fn bytes(len: u64) -> Bytes {
        vec![7; usize::try_from(len).unwrap()].into()
    }

    #[tokio::test]
    async fn small_pieces_are_not_charged() {
        let response_memory = ResponseMemory::new(0);
        for _ in 0..100 {
            let piece =
                response_memory.for_piece(Tenant::SOLE, SMALL_BYTES).await.hold(bytes(SMALL_BYTES));
            assert_eq!((piece.len() as u64, response_memory.taken()), (SMALL_BYTES, 0));
        }
    }

    #[tokio::test]
    async fn memory_is_released_when_the_last_slice_is_dropped() {
        let response_memory = ResponseMemory::new(4 * MIB);
        let event = response_memory.for_event(Tenant::SOLE, MIB).await;
        assert_eq!(response_memory.taken(), 3 * MIB);
        let event = event.fit(bytes(MIB + 1));
        assert_eq!(response_memory.taken(), MIB + 1);
        let part = event.slice(..1);
        drop(event);
        assert_eq!((response_memory.taken(), part[0]), (MIB + 1, 7));
        drop(part);
        assert_eq!(response_memory.taken(), 0);
        // Longer than estimated, and than the budget.
        let long = response_memory.for_event(Tenant::SOLE, MIB).await.fit(bytes(5 * MIB));
        assert_eq!(response_memory.taken(), 5 * MIB);
        drop(long);
        assert_eq!(response_memory.taken(), 0);
    }

    #[tokio::test]
    async fn a_read_holds_no_memory_while_it_waits_for_its_turn() {
        let response_memory = ResponseMemory::new(MIB);
        let mut permit = response_memory.for_piece(Tenant::SOLE, MIB).await;
        let read = async {
            let waiting =
                released_during(Tenant::SOLE, async { Some(response_memory.taken()) }).await;
            (waiting, response_memory.taken())
        };
        assert_eq!(permit.covering(read).await, (Some(0), MIB));
        assert_eq!(response_memory.taken(), MIB);
        drop(permit);
        assert_eq!(response_memory.taken(), 0);
    }

    #[tokio::test]
    async fn is_short_while_a_request_waits_for_memory() {
        let response_memory = ResponseMemory::new(MIB);
        // Larger than the budget, so it must be the only one.
        let all = response_memory.for_event(Tenant::SOLE, MIB).await;
        assert!(!response_memory.is_short(Tenant::SOLE));
        let mut waits = Box::pin(response_memory.for_piece(Tenant::SOLE, MIB));
        assert!((&mut waits).now_or_never().is_none() && response_memory.is_short(Tenant::SOLE));
        // A dropped waiter does not count.
        drop(waits);
        assert!(!response_memory.is_short(Tenant::SOLE));
        let mut first = Box::pin(response_memory.for_piece(Tenant::SOLE, MIB));
        let mut last = Box::pin(response_memory.for_piece(Tenant::SOLE, MIB));
        assert!((&mut first).now_or_never().is_none() && (&mut last).now_or_never().is_none());
        drop(all);
        assert!(first.as_mut().now_or_never().is_none(), "the last comes first");
        drop(last);
        assert!(first.now_or_never().is_some() && !response_memory.is_short(Tenant::SOLE));
        assert_eq!(response_memory.taken(), 0);
    }
}
