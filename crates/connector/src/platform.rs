//! Socket options that only Linux has. Without them, the deadline of a request ends a connection
//! that is stuck, and a very slow upload may be taken for a stalled one.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hyper_util::client::legacy::connect::HttpConnector;
use tokio::net::TcpStream;

use crate::addresses::Addresses;

/// As in `headwater-format`, on which this crate does not depend.
static IS_PORTABLE_FORCED: AtomicBool = AtomicBool::new(false);

/// Makes connections fail if data is not acknowledged for `timeout`.
#[cfg(target_os = "linux")]
pub(crate) fn set_user_timeout(connector: &mut HttpConnector<Addresses>, timeout: Duration) {
    if !is_portable_forced() {
        connector.set_tcp_user_timeout(Some(timeout));
    }
}

/// Limits what the kernel accepts beyond the bytes in flight.
#[cfg(target_os = "linux")]
pub(crate) fn limit_unsent_bytes(socket: &TcpStream, bytes: u32) {
    if !is_portable_forced() {
        // Some sandboxes lack the option.
        socket2::SockRef::from(socket).set_tcp_notsent_lowat(bytes).ok();
    }
}

/// For tests: leaves out these options on Linux too.
pub fn force_portable() {
    IS_PORTABLE_FORCED.store(true, Ordering::Relaxed);
}

#[cfg(target_os = "linux")]
fn is_portable_forced() -> bool {
    IS_PORTABLE_FORCED.load(Ordering::Relaxed)
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn set_user_timeout(_connector: &mut HttpConnector<Addresses>, _timeout: Duration) {}

#[cfg(not(target_os = "linux"))]
pub(crate) fn limit_unsent_bytes(_socket: &TcpStream, _bytes: u32) {}
