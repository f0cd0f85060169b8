//! Tells systemd how far the server is, for a unit with `Type=notify` (`sd_notify(3)`).
//!
//! The crate `sd-notify` would lack abstract addresses, and a limit on the wait for the queue.

use std::ffi::OsString;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{env, io, thread};

use headwater_os::platform;

use crate::common::socket_options;

/// A server that is starting asks for 90 s more at this interval.
const EXTEND_INTERVAL: Duration = Duration::from_secs(1);
const EXTEND: &str = "EXTEND_TIMEOUT_USEC=90000000";

/// How long a message may wait for room in the queue of systemd.
const SEND_TIMEOUT: Duration = Duration::from_secs(1);

/// Not set without systemd, or in a program that embeds the server.
static ADDRESS: OnceLock<SocketAddr> = OnceLock::new();
static IS_STARTING: AtomicBool = AtomicBool::new(true);

/// Keeps the start from timing out until [`ready`] or [`stopping`]. A recovery that systemd ends
/// would only begin again.
pub(super) fn starting() -> io::Result<()> {
    let Some(name) = socket_name() else { return Ok(()) };
    let address = socket_options::unix_address(&name)?;
    ADDRESS.get_or_init(|| address);
    send("STATUS=starting")?;
    let extend = || {
        while IS_STARTING.load(Ordering::Relaxed) {
            drop(send(EXTEND));
            thread::sleep(EXTEND_INTERVAL);
        }
    };
    thread::Builder::new().name("systemd".to_owned()).spawn(extend).map(drop)
}

/// A wrapper such as `env -i` drops the variable, and the packaged unit would then wait for ever.
fn socket_name() -> Option<OsString> {
    let named = env::var_os("NOTIFY_SOCKET").filter(|name| !name.is_empty());
    named.or_else(|| platform::current().notify_socket("headwater.service").map(OsString::from))
}

pub(super) fn ready() {
    end_start("READY=1\nSTATUS=running");
}

pub(super) fn stopping() {
    end_start("STOPPING=1\nSTATUS=stopping");
}

fn end_start(message: &str) {
    IS_STARTING.store(false, Ordering::Relaxed);
    if let Err(error) = send(message) {
        tracing::warn!(%error, "cannot notify systemd");
    }
}

fn send(message: &str) -> io::Result<()> {
    let Some(address) = ADDRESS.get() else { return Ok(()) };
    let socket = UnixDatagram::unbound()?;
    socket.set_write_timeout(Some(SEND_TIMEOUT))?;
    socket.send_to_addr(message.as_bytes(), address).map(drop)
}
