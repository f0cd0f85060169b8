//! A setting of the memory allocator that only glibc has.

/// Buffers of at least this size are allocated with `mmap`, and returned to the system when freed.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
const LARGE_BYTES: i32 = 256 * 1024;

/// Makes glibc return the memory of large buffers. By default, glibc raises its `mmap` threshold
/// after it frees a large buffer. It then takes large buffers from its heaps, where small
/// allocations keep the memory in use (`docs/decisions/0012`). Call this before other threads
/// start.
pub(crate) fn give_large_buffers_back() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    {
        #[expect(unsafe_code, reason = "there is no safe way to say this to glibc")]
        // SAFETY: `mallopt` takes two numbers and accesses no memory of this program. It must not
        // run while other threads allocate, and there are none yet. It returns 0 for an unknown
        // option, which has no effect.
        let _known = unsafe { libc::mallopt(libc::M_MMAP_THRESHOLD, LARGE_BYTES) };
    }
}
