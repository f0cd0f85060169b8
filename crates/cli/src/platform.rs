//! What only some systems offer: glibc's allocator returns free memory to the system
//! (`docs/decisions/0012`), and Linux shows ignored signals.

use std::process::{Command, Stdio};

#[cfg(all(target_os = "linux", target_env = "gnu"))]
pub(crate) use glibc::{return_free_pages, return_large_buffers};

#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub(crate) fn return_large_buffers() {}

#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub(crate) fn return_free_pages(_memory_limit: Option<u64>) {}

/// Whether the process ignores the signal with this number. `None` if the system does not show it.
pub(crate) fn is_signal_ignored(number: i32) -> Option<bool> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"))?;
    let mask = u128::from_str_radix(mask.trim(), 16).ok()?;
    Some(mask & (1 << (number - 1)) != 0)
}

/// A slower test for an ignored signal, for all systems: a child inherits that it is ignored.
pub(crate) fn child_survives_signal(number: i32) -> bool {
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", &format!("kill -{number} $$")]).stdin(Stdio::null());
    shell.output().is_ok_and(|output| output.status.success())
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[expect(unsafe_code, reason = "there is no safe way to say this to glibc")]
mod glibc {
    use std::thread;
    use std::time::{Duration, Instant};

    use headwater_os::{heap, platform};

    /// Buffers of at least this size are allocated with `mmap`, and unmapped when freed.
    const LARGE_BYTES: i32 = 256 * 1024;

    /// `free` returns the end of a heap above this size. With the default of 128 KiB, each piece of
    /// a long response would get new pages.
    const FREE_END_BYTES_MAX: i32 = 1024 * 1024;

    /// The shortest pause between two searches for free pages, unless the server requests one.
    const TRIM_INTERVAL: Duration = Duration::from_secs(5);

    /// The same near a strict `--memory`, where free pages would make the server refuse readers.
    const TRIM_INTERVAL_NEAR_LIMIT: Duration = Duration::from_millis(100);

    /// A search locks each heap in turn. The pause after it is at least this many times as long.
    const TRIM_PAUSE_FACTOR: u32 = 200;

    /// By default, glibc raises its `mmap` threshold after it frees a large buffer. It then takes
    /// large buffers from its heaps. Call this before other threads start.
    pub(crate) fn return_large_buffers() {
        for (option, bytes) in
            [(libc::M_MMAP_THRESHOLD, LARGE_BYTES), (libc::M_TRIM_THRESHOLD, FREE_END_BYTES_MAX)]
        {
            // SAFETY: `mallopt` takes two numbers and accesses no memory of this program. It must
            // not run while other threads allocate, and there are none yet. It returns 0 for an
            // unknown option, which has no effect.
            let _known = unsafe { libc::mallopt(option, bytes) };
        }
    }

    /// Starts a thread that returns the free pages inside the heaps. By itself, glibc returns only
    /// those at their ends.
    pub(crate) fn return_free_pages(memory_limit: Option<u64>) {
        let spawned = thread::Builder::new().name("malloc-trim".to_owned()).spawn(move || {
            let mut took = Duration::ZERO;
            loop {
                wait_for_next_trim(took * TRIM_PAUSE_FACTOR, memory_limit);
                let began = Instant::now();
                // SAFETY: `malloc_trim` is thread-safe, and touches only memory that is free.
                let _has_returned_some = unsafe { libc::malloc_trim(0) };
                took = began.elapsed();
            }
        });
        if let Err(error) = spawned {
            tracing::warn!(%error, "cannot start the thread that returns free memory");
        }
    }

    fn wait_for_next_trim(least: Duration, memory_limit: Option<u64>) {
        let Some(limit) = memory_limit else {
            heap::wait_for_trim_request(TRIM_INTERVAL.max(least));
            return;
        };
        let began = Instant::now();
        let is_near = |bytes: u64| bytes > limit / 8 * 7;
        let mut pause = TRIM_INTERVAL_NEAR_LIMIT.max(least);
        while !heap::wait_for_trim_request(pause)
            && began.elapsed() < TRIM_INTERVAL
            && !platform::current().anonymous_bytes().is_some_and(is_near)
        {
            pause = TRIM_INTERVAL_NEAR_LIMIT;
        }
    }
}

#[cfg(test)]
mod tests {
    use signal_hook::consts::{SIGKILL, SIGWINCH};

    use super::*;

    #[test]
    fn a_child_survives_only_a_signal_that_is_ignored() {
        assert!(child_survives_signal(SIGWINCH));
        assert!(!child_survives_signal(SIGKILL));
    }
}
