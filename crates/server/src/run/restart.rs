//! The restart of a node that has lost or given up the object store, as a standby and in the same
//! process.
//!
//! Applied changes cannot be undone, so the node replaces itself with a new run of its program
//! (`exec`). That run inherits the listening sockets, whose queues keep new connections meanwhile.
//!
//! ```text
//! any thread: request ─► accepting thread: short drain ─► exec ─► starting ─► standby
//!                                              └─ stop signal, or exec fails ─► exit code 6
//! ```

use std::os::fd::{AsRawFd as _, BorrowedFd};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{self, Command};
use std::sync::{LazyLock, OnceLock};
use std::time::{Duration, Instant};
use std::{env, io};

use headwater_os::platform;
use headwater_replication::failover::{FullDisk, GiveUps};
use headwater_storage::{Error, Kind};
use parking_lot::{Condvar, Mutex};
use rustix::io::{FdFlags, fcntl_setfd};
use tokio::sync::Notify;

use crate::run::own_process;

/// The variables for the next run: the number of restarts in a row, and a name for sockets that the
/// server has bound itself (`sd_listen_fds_with_names(3)`).
const RESTARTS: &str = "HEADWATER_RESTARTS";
const SOCKET_NAMES: &str = "LISTEN_FDNAMES";
const OWN_SOCKET: &str = "bound-by-headwater";

/// The variable with the [`GiveUps`] for the next run, as `in_a_row,epoch`.
const GIVE_UPS: &str = "HEADWATER_GIVE_UPS";

/// The variable with the [`losses`] for the next run.
const LOSSES: &str = "HEADWATER_STORE_LOSSES";

/// The shortest time from one start to the next.
const RUN_MIN: Duration = Duration::from_secs(1);

/// A restart after a longer run counts as the first in a row.
const STABLE_RUN: Duration = Duration::from_secs(30);

/// From the second restart in a row on, a node waits before it claims the store. The delay doubles
/// from the first value to the second.
const CLAIM_DELAY: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(8)];

/// How long a thread waits for the restart that it has requested.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

static STATE: Mutex<State> = Mutex::new(State::Disabled);
static DISABLED: Condvar = Condvar::new();
static REQUESTED: Notify = Notify::const_new();
static GIVEN_UP: OnceLock<GiveUps> = OnceLock::new();

static THIS_RUN: LazyLock<Run> = LazyLock::new(|| {
    let restarts = own_process::variable(RESTARTS).and_then(|count| count.parse().ok());
    Run { began: Instant::now(), restarts: restarts.unwrap_or(0) }
});

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// Failures end the process: it has no cluster, is embedded, or stops.
    Disabled,
    Enabled,
    Requested,
}

struct Run {
    began: Instant,
    /// The number of restarts in a row that led to it.
    restarts: u32,
}

/// Lets [`request`] restart this process. The caller must wait for [`requested`].
pub(super) fn enable() {
    *STATE.lock() = State::Enabled;
    if is_restarted()
        && let Some(name) = env::args_os().next().as_ref().and_then(|it| Path::new(it).file_name())
    {
        platform::current().set_process_name(name);
    }
}

pub(super) fn is_enabled() -> bool {
    *STATE.lock() == State::Enabled
}

/// Gives up restarts, also a requested one.
pub(super) fn disable() {
    *STATE.lock() = State::Disabled;
    DISABLED.notify_all();
}

/// Requests a restart if that helps against `error`. Returns whether one is pending. Further
/// errors are consequences of the first.
pub(super) fn request(error: &Error) -> bool {
    let mut state = STATE.lock();
    if *state == State::Enabled {
        let cause = error.source.as_ref().map(tracing::field::display);
        match error.kind {
            Kind::Fenced => tracing::error!(%error, "this node is fenced; restarting as a standby"),
            Kind::Unavailable => {
                tracing::error!(%error, cause, "the store has failed; restarting as a standby");
            }
            Kind::Io if error.is_missing_file() => {
                tracing::error!(%error, "local files are deleted; restarting as a standby");
            }
            _ => return false,
        }
        *state = State::Requested;
        REQUESTED.notify_one();
    }
    *state == State::Requested
}

/// Requests a restart when `giving_up` has ended. The next run gets `give_ups`, even if a successor
/// fences this one before that.
pub(super) async fn after_give_up(give_ups: GiveUps, giving_up: impl Future) {
    GIVEN_UP.get_or_init(|| give_ups);
    giving_up.await;
    let mut state = STATE.lock();
    if *state == State::Enabled {
        *state = State::Requested;
        REQUESTED.notify_one();
    }
}

/// The record of the last run, if that has given up the store.
pub(super) fn give_ups() -> GiveUps {
    let parse = |text: String| {
        let (in_a_row, epoch) = text.split_once(',')?;
        Some(GiveUps { in_a_row: in_a_row.parse().ok()?, epoch: epoch.parse().ok()? })
    };
    own_process::variable(GIVE_UPS).and_then(parse).unwrap_or_default()
}

/// How often this node has lost or given up the store since its last run that lasted for
/// [`FullDisk::LOSSES_LAST`].
pub(super) fn losses() -> u32 {
    own_process::variable(LOSSES).and_then(|count| count.parse().ok()).unwrap_or(0)
}

/// Blocks until the restart replaces this process. Returns if it was given up.
pub(super) fn wait() {
    let is_pending = |state: &mut State| *state == State::Requested;
    DISABLED.wait_while_for(&mut STATE.lock(), is_pending, REQUEST_TIMEOUT);
}

/// Resolves when a restart is pending.
pub(super) async fn requested() {
    while !is_requested() {
        REQUESTED.notified().await;
    }
}

pub(super) fn is_requested() -> bool {
    *STATE.lock() == State::Requested
}

/// Whether this run began with a restart as a standby. It reads its configuration again.
pub fn is_restarted() -> bool {
    THIS_RUN.restarts > 0
}

/// Whether the inherited sockets were bound by an earlier run, and not by systemd.
pub(super) fn has_own_sockets() -> bool {
    env::var_os(SOCKET_NAMES).is_some_and(|names| names == OWN_SOCKET)
}

/// Whether this run may claim the store by now.
pub(super) fn may_claim() -> bool {
    THIS_RUN.began.elapsed() >= claim_delay(THIS_RUN.restarts)
}

/// The earliest time for the next restart.
pub(super) fn earliest() -> Instant {
    THIS_RUN.began + RUN_MIN
}

fn claim_delay(restarts: u32) -> Duration {
    let [shortest, longest] = CLAIM_DELAY;
    let factor = restarts.checked_sub(2).map_or(0, |doublings| 2u32.saturating_pow(doublings));
    shortest.saturating_mul(factor).min(longest)
}

/// The next run of this program, with the same arguments.
pub(super) struct NextRun(Command);

impl NextRun {
    /// Lets it inherit `sockets`. These are one socket, or those of systemd, so their descriptors
    /// are consecutive.
    pub(super) fn new(sockets: &[BorrowedFd<'_>], are_passed: bool) -> io::Result<Self> {
        sockets.iter().try_for_each(|socket| fcntl_setfd(socket, FdFlags::empty()))?;
        let first = sockets.iter().map(BorrowedFd::as_raw_fd).min().unwrap_or_default();
        let before = if THIS_RUN.began.elapsed() < STABLE_RUN { THIS_RUN.restarts } else { 0 };
        let GiveUps { in_a_row, epoch } = GIVEN_UP.get().copied().unwrap_or_default();
        let losses = if THIS_RUN.began.elapsed() < FullDisk::LOSSES_LAST { losses() } else { 0 };
        let mut command = Command::new(platform::current().program()?);
        let mut arguments = env::args_os();
        command
            .arg0(arguments.next().unwrap_or_default())
            .args(arguments)
            .env(RESTARTS, before.saturating_add(1).to_string())
            .env(GIVE_UPS, format!("{in_a_row},{epoch}"))
            .env(LOSSES, losses.saturating_add(1).to_string())
            .env("LISTEN_PID", process::id().to_string())
            .env("LISTEN_FDS", sockets.len().to_string())
            .env("LISTEN_FDS_FIRST_FD", first.to_string());
        if !are_passed {
            command.env(SOCKET_NAMES, OWN_SOCKET);
        }
        Ok(Self(command))
    }

    /// Replaces this process. That closes all other files, and so unlocks the data directory.
    pub(super) fn exec(mut self) -> io::Error {
        self.0.exec()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_claim_delay_doubles_from_the_second_restart_up_to_its_limit() {
        let delays = [0, 1, 2, 3, 4, 5, 6, u32::MAX].map(|it| claim_delay(it).as_secs());
        assert_eq!(delays, [0, 0, 1, 2, 4, 8, 8, 8]);
    }
}
