//! Reusable memory: buffers for reads from files, and buffers in which log frames are encoded. A
//! new large buffer must be zeroed, and each of its pages causes a page fault. That would take
//! longer than the read itself.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

/// The size of a pooled buffer. It is larger than the payload of one read, because a read can also
/// include heads of entries and the bytes between them.
const BUFFER_BYTES: usize = 384 << 10;
/// Shorter reads use separate memory. An answer may consist of several reads, and would otherwise
/// occupy a buffer for each.
const OWN_BYTES_MAX: usize = 128 << 10;
/// The maximum number of pooled buffers.
const KEPT_MAX: usize = 64;

/// The maximum number of frame buffers that are kept for reuse. The next constant limits their
/// length.
const SPARES_MAX: usize = 4;
const SPARE_BYTES_MAX: usize = 2 << 20;

/// The memory of frames without readers, for reuse.
#[derive(Default)]
pub(crate) struct FrameBuffers(Mutex<Vec<Vec<u8>>>);

impl FrameBuffers {
    /// An empty buffer with capacity for `len` bytes. A reused one has at most twice that capacity.
    pub(crate) fn take(&self, len: usize) -> Vec<u8> {
        let mut frame_buffers = self.0.lock();
        let fits = |spare: &Vec<u8>| (len..=len.saturating_mul(2)).contains(&spare.capacity());
        let found = frame_buffers.iter().position(fits).map(|at| frame_buffers.swap_remove(at));
        drop(frame_buffers);
        found.unwrap_or_else(|| Vec::with_capacity(len))
    }

    /// Keeps the memory of a frame for reuse, unless it is still being read.
    pub(crate) fn give(&self, frame: Bytes) {
        let Ok(mut frame) = frame.try_into_mut() else { return };
        frame.clear();
        let frame = Vec::from(frame);
        if frame.capacity() <= SPARE_BYTES_MAX {
            let mut frame_buffers = self.0.lock();
            frame_buffers.truncate(SPARES_MAX - 1);
            frame_buffers.insert(0, frame);
        }
    }
}

/// The pool of free buffers.
#[derive(Default)]
pub(crate) struct BufferPool {
    free: Mutex<Vec<Box<[u8]>>>,
}

/// A buffer that returns to its pool when it is dropped.
struct PooledBuffer {
    buffer: Box<[u8]>,
    len: usize,
    home: Arc<BufferPool>,
}

impl BufferPool {
    /// Reads `len` bytes with `fill` and returns them.
    pub(crate) fn read<E>(
        self: &Arc<Self>,
        len: usize,
        fill: impl FnOnce(&mut [u8]) -> Result<(), E>,
    ) -> Result<Bytes, E> {
        if !(OWN_BYTES_MAX..=BUFFER_BYTES).contains(&len) {
            let mut bytes = vec![0; len];
            fill(&mut bytes)?;
            return Ok(bytes.into());
        }
        let kept = self.free.lock().pop();
        let buffer = kept.unwrap_or_else(|| vec![0; BUFFER_BYTES].into());
        let mut buffer = PooledBuffer { buffer, len, home: Arc::clone(self) };
        fill(&mut buffer.buffer[..len])?;
        Ok(Bytes::from_owner(buffer))
    }
}

impl AsRef<[u8]> for PooledBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.buffer[..self.len]
    }
}

impl Drop for PooledBuffer {
    fn drop(&mut self) {
        let mut free = self.home.free.lock();
        if free.len() < KEPT_MAX {
            free.push(std::mem::take(&mut self.buffer));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_returns_to_the_pool_when_its_last_reference_is_dropped() {
        let buffers = Arc::new(BufferPool::default());
        let fill = |byte: u8| {
            move |bytes: &mut [u8]| {
                bytes.fill(byte);
                Ok::<(), ()>(())
            }
        };
        let first = buffers.read(200_000, fill(1)).unwrap();
        let part = first.slice(5..10);
        drop(first);
        assert_eq!(buffers.free.lock().len(), 0);
        assert_eq!(part, &[1; 5][..]);
        drop(part);
        assert_eq!(buffers.free.lock().len(), 1);
        let second = buffers.read(150_000, fill(2)).unwrap();
        assert_eq!((second.len(), buffers.free.lock().len()), (150_000, 0));
        assert!(second.iter().all(|byte| *byte == 2));
        assert!(buffers.read(200_000, |_| Err::<(), _>("no")).is_err());
        assert_eq!(buffers.free.lock().len(), 1);
    }

    #[test]
    fn a_frame_buffer_is_reused_for_a_frame_of_similar_size() {
        let frame_buffers = FrameBuffers::default();
        let frame = Bytes::from(Vec::from([1; 1000]));
        let reader = frame.clone();
        frame_buffers.give(frame);
        assert!(frame_buffers.0.lock().is_empty(), "somebody reads it");
        frame_buffers.give(reader);
        for (len, is_used) in [(1001, false), (499, false), (1000, true), (1000, false)] {
            let before = frame_buffers.0.lock().len();
            let buffer = frame_buffers.take(len);
            assert!(buffer.is_empty() && buffer.capacity() >= len);
            assert_eq!(frame_buffers.0.lock().len() < before, is_used, "{len}");
        }
        for len in 1..10 {
            frame_buffers.give(vec![0; len * 100].into());
        }
        frame_buffers.give(vec![0; SPARE_BYTES_MAX + 1].into());
        let kept: Vec<_> = frame_buffers.0.lock().iter().map(Vec::capacity).collect();
        assert_eq!(kept, [900, 800, 700, 600]);
    }

    #[test]
    fn the_number_of_pooled_buffers_is_bounded() {
        let buffers = Arc::new(BufferPool::default());
        let read = |_| buffers.read(OWN_BYTES_MAX, |_| Ok::<(), ()>(())).unwrap();
        let many: Vec<_> = (0..=KEPT_MAX).map(read).collect();
        drop(many);
        assert_eq!(buffers.free.lock().len(), KEPT_MAX);
    }

    #[test]
    fn small_and_huge_reads_bypass_the_pool() {
        let buffers = Arc::new(BufferPool::default());
        for len in [0, 10, 10 << 20] {
            let bytes = buffers.read(len, |_| Ok::<(), ()>(())).unwrap();
            assert_eq!(bytes.len(), len);
        }
        assert!(buffers.free.lock().is_empty());
    }
}
