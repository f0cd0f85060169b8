//! The socket options that differ between operating systems. Each has a portable implementation.

use std::ffi::OsStr;
use std::io;
use std::os::unix::net::SocketAddr;
use std::time::Duration;

#[cfg(target_os = "linux")]
use headwater_format::disk::is_portable_forced;
use socket2::{SockRef, TcpKeepalive};

/// The address of a Unix socket. On Linux, a leading `@` stands for the abstract namespace.
pub(crate) fn unix_address(name: &OsStr) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(name) = name.as_encoded_bytes().strip_prefix(b"@") {
        use std::os::linux::net::SocketAddrExt as _;
        return SocketAddr::from_abstract_name(name);
    }
    SocketAddr::from_pathname(name)
}

/// Holds back incomplete packets, or sends them. `TCP_NOPUSH` of macOS is no replacement: its
/// manual does not promise that clearing it sends them.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables, reason = "only Linux has it"))]
pub(crate) fn set_cork(socket: &SockRef<'_>, is_corked: bool) {
    #[cfg(target_os = "linux")]
    if !is_portable_forced() {
        // Some sandboxes lack the option.
        socket.set_tcp_cork(is_corked).ok();
    }
}

/// Makes writes wait while the kernel has `bytes` bytes that it has not sent yet.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables, reason = "only Linux has it"))]
pub(crate) fn limit_unsent(socket: &SockRef<'_>, bytes: u32) {
    #[cfg(target_os = "linux")]
    if !is_portable_forced() {
        socket.set_tcp_notsent_lowat(bytes).ok();
    }
}

/// Sets the congestion control of a listener whose clients are all on this machine to Reno, since
/// there is no network whose bandwidth must be estimated. BBR, the default of many servers, sends
/// to local clients and proxies at half the speed, with several times the CPU time. Connections
/// inherit the setting; after a later change they would still be paced.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables, reason = "only Linux has it"))]
pub(crate) fn tune_for_loopback(listener: &SockRef<'_>) {
    #[cfg(target_os = "linux")]
    if !is_portable_forced() {
        listener.set_tcp_congestion(b"reno").ok();
    }
}

/// Makes a connection fail if its peer is silent for `timeout`, with keep-alive probes at
/// `interval`.
pub(crate) fn limit_silence(
    socket: &SockRef<'_>,
    interval: Duration,
    timeout: Duration,
) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    if !is_portable_forced() {
        socket.set_tcp_keepalive(&keep_alive(interval))?;
        return socket.set_tcp_user_timeout(Some(timeout));
    }
    limit_probes(socket, interval, timeout)
}

/// Probes cover only an idle connection: data that is not acknowledged is repeated for as long as
/// the system does by default.
fn limit_probes(socket: &SockRef<'_>, interval: Duration, timeout: Duration) -> io::Result<()> {
    // The first interval passes before the first probe.
    let probes = (timeout.as_millis() / interval.as_millis()).saturating_sub(1).max(1);
    let probes = u32::try_from(probes).unwrap_or(u32::MAX);
    socket.set_tcp_keepalive(&keep_alive(interval).with_retries(probes))
}

fn keep_alive(interval: Duration) -> TcpKeepalive {
    TcpKeepalive::new().with_time(interval).with_interval(interval)
}

#[cfg(test)]
mod tests {
    use socket2::{Domain, Socket, Type};

    use super::*;

    #[test]
    fn portable_keep_alive_probes_end_at_the_timeout() {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        let [interval, timeout] = [10, 30].map(Duration::from_secs);
        limit_probes(&SockRef::from(&socket), interval, timeout).unwrap();
        let probing =
            socket.tcp_keepalive_interval().unwrap() * socket.tcp_keepalive_retries().unwrap();
        assert!(socket.keepalive().unwrap());
        assert_eq!(socket.tcp_keepalive_time().unwrap() + probing, timeout);
    }
}
