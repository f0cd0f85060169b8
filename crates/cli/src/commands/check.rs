//! `headwater check`: readiness check for scripts and container health checks.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use http::Method;

use crate::address::BaseUrl;
use crate::client::Client;
use crate::client::server_args::ServerArgs;
use crate::failure::Outcome;
use crate::output::screen::print;

/// Check whether a server is ready.
///
/// Prints `ready` and exits with 0 if it is. Exits with 6 if it is not ready or does not respond.
/// Without --url, it checks the server on this machine at the address in the settings, with or
/// without TLS. A server at --max-connections passes.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Also accept a standby that can reach an owner (any), or accept only such a standby.
    #[arg(long, value_name = "ROLE", value_parser = ["any", "standby"])]
    role: Option<String>,

    #[command(flatten)]
    server: ServerArgs,
}

const EXAMPLES: &str = "\
Examples:
  headwater check
  until headwater check --url http://127.0.0.1:8080; do sleep 1; done";

/// `own` is the listen address in the settings.
pub(crate) fn run(mut args: Args, own: Option<SocketAddr>) -> Outcome {
    if let Some(mut own) = own {
        if own.ip().is_unspecified() {
            // A server at `[::]` accepts IPv4 too, and a container may lack the address `::1`.
            own.set_ip(if own.is_ipv6() && UdpSocket::bind((Ipv6Addr::LOCALHOST, 0)).is_ok() {
                Ipv6Addr::LOCALHOST.into()
            } else {
                Ipv4Addr::LOCALHOST.into()
            });
        }
        args.server.url = BaseUrl::at(own);
    }
    let client = Client::new(&args.server)?;
    let call = client.call(Method::GET, "/-/readyz", "use the server").query_if("role", args.role);
    match call.send() {
        // A full node leaves its load balancer, but its container must not be restarted.
        Err(failure) if failure.code() != Some("connections_full") => Err(failure),
        _ => print(b"ready\n"),
    }
}
