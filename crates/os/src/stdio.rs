//! What is at the other end of stdin and stdout.

use std::io;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::fs::{FileType, fstat, makedev};
use rustix::io::{Errno, retry_on_intr};

/// Waits until the reader of stdout has gone, and returns true. Returns false if that cannot be
/// observed, as with a file or a terminal.
pub fn wait_for_closed_stdout() -> bool {
    let stdout = io::stdout();
    let kind = fstat(&stdout).map(|status| FileType::from_raw_mode(status.st_mode));
    // Other systems also report a hang-up if the peer of a socket has only stopped writing.
    let is_socket = cfg!(target_os = "linux") && kind == Ok(FileType::Socket);
    if kind != Ok(FileType::Fifo) && !is_socket {
        return false;
    }
    // macOS reports a hang-up only if some event is requested. This one never occurs on a pipe.
    let mut watched = [PollFd::new(&stdout, PollFlags::RDBAND)];
    let polled = retry_on_intr(|| poll(&mut watched, None));
    polled.is_ok() && watched[0].revents().intersects(PollFlags::ERR | PollFlags::HUP)
}

/// Whether this error of a read from stdin is the normal end of the input. On Linux, the master of
/// a pseudo-terminal fails with `EIO` once its programs have ended.
pub fn is_end_of_stdin(error: &io::Error) -> bool {
    let master_device = makedev(5, 2);
    cfg!(target_os = "linux")
        && Errno::from_io_error(error) == Some(Errno::IO)
        && fstat(io::stdin()).is_ok_and(|status| status.st_rdev == master_device)
}
