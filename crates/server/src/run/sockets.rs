//! The listening sockets: passed by systemd, bound by the server, or inherited in a restart.

use std::io;
use std::net::{SocketAddr, TcpListener};

use listenfd::ListenFd;

use super::error::RunError;
use super::restart;

/// The sockets of a server.
pub(super) struct Sockets {
    pub(super) listeners: Vec<tokio::net::TcpListener>,
    /// The address, with the real port in place of port 0.
    pub(super) address: SocketAddr,
    /// Sockets passed by systemd stay open when this process ends.
    pub(super) are_passed: bool,
}

impl Sockets {
    /// Uses `passed`, or binds `address` if that is empty.
    pub(super) async fn open(
        passed: Vec<TcpListener>,
        mut address: SocketAddr,
    ) -> Result<Self, RunError> {
        let refused = move |error| RunError::Listen(address, error);
        let are_passed = !passed.is_empty() && !restart::has_own_sockets();
        let mut listeners = Vec::new();
        for socket in passed {
            socket.set_nonblocking(true).map_err(refused)?;
            listeners.push(tokio::net::TcpListener::from_std(socket).map_err(refused)?);
        }
        if listeners.is_empty() {
            let listener = tokio::net::TcpListener::bind(address).await.map_err(refused)?;
            address = listener.local_addr().map_err(refused)?;
            listeners.push(listener);
        }
        Ok(Self { listeners, address, are_passed })
    }
}

/// The sockets that systemd passes to this process, if any (`sd_listen_fds(3)`).
pub(super) fn passed_sockets() -> Result<Vec<TcpListener>, RunError> {
    let mut passed = ListenFd::from_env();
    let sockets = (0..passed.len()).filter_map(|no| passed.take_tcp_listener(no).transpose());
    sockets.collect::<io::Result<_>>().map_err(|error| {
        RunError::Config(format!("a socket passed by systemd cannot be used: {error}"))
    })
}
