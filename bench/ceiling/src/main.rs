//! The ceilings that a durable server is compared with: hyper that reads a body and answers 204,
//! and the same after the body is on disk.
//!
//! With `--fsync FILE` one thread commits in groups: it writes all bodies that have come, calls
//! `fdatasync` once, and releases their answers. It keeps no index and serves no reads, so that a
//! server which is as fast does everything else for nothing. Without, nothing is kept at all.
//! A multi-threaded runtime, as most servers have it, or with `--per-core` all that is known to
//! make it faster.

mod log;

use std::io::{self, Write as _};
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::thread;

use bytes::Bytes;
use clap::Parser;
use http_body_util::{BodyExt as _, Empty};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use crate::log::Log;

/// Answers 201 to PUT and 204 to everything else.
#[derive(Debug, Parser)]
struct Args {
    /// Where to listen; port 0 picks a free one, which is printed.
    #[arg(long, default_value = "127.0.0.1:0")]
    listen: SocketAddr,

    /// Commit bodies to this file, in groups, before answering.
    #[arg(long, value_name = "FILE")]
    fsync: Option<PathBuf>,

    /// Use a runtime for each core, wake each once for a group, and prepare the file before.
    #[arg(long)]
    per_core: bool,
}

fn main() -> io::Result<()> {
    let args = Args::parse();
    let workers = if args.per_core { thread::available_parallelism()?.get() } else { 0 };
    let (notifiers, mut receivers): (Vec<_>, Vec<_>) =
        (0..workers).map(|_| unbounded_channel()).unzip();
    let mut logs =
        args.fsync.map(|path| Log::start(&path, notifiers)).transpose()?.unwrap_or_default();
    let mut sockets = Vec::new();
    for _ in 0..workers.max(1) {
        // A receiver and its log have the same index, and both are taken from the end.
        let runtime = match receivers.pop() {
            None => Builder::new_multi_thread().enable_all().build()?,
            Some(batches) => {
                let runtime = Builder::new_current_thread().enable_all().build()?;
                runtime.spawn(log::complete_requests(batches));
                runtime
            }
        };
        let (sender, receiver) = unbounded_channel();
        let log = logs.pop();
        thread::spawn(move || serve(&runtime, receiver, log.as_ref()));
        sockets.push(sender);
    }
    let listener = TcpListener::bind(args.listen)?;
    writeln!(io::stdout(), "listening on http://{}", listener.local_addr()?)?;
    for worker in sockets.iter().cycle() {
        let (socket, _) = listener.accept()?;
        socket.set_nonblocking(true)?;
        socket.set_nodelay(true)?;
        worker.send(socket).map_err(io::Error::other)?;
    }
    Ok(())
}

/// Serves the connections that come.
fn serve(
    runtime: &Runtime,
    mut sockets: UnboundedReceiver<std::net::TcpStream>,
    log: Option<&Log>,
) {
    runtime.block_on(async {
        while let Some(socket) = sockets.recv().await {
            let log = log.cloned();
            tokio::spawn(async move {
                let Ok(socket) = TcpStream::from_std(socket) else { return };
                let service = service_fn(move |request| answer(log.clone(), request));
                let served = http1::Builder::new().serve_connection(TokioIo::new(socket), service);
                // Clients may break off at any time.
                drop(served.await);
            });
        }
    });
}

async fn answer(
    log: Option<Log>,
    request: Request<Incoming>,
) -> hyper::Result<Response<Empty<Bytes>>> {
    let status = match *request.method() {
        Method::PUT => StatusCode::CREATED,
        _ => StatusCode::NO_CONTENT,
    };
    let body = request.into_body().collect().await?.to_bytes();
    let is_kept = match log {
        Some(log) if !body.is_empty() => log.commit(body).await,
        Some(_) | None => true,
    };
    let mut response = Response::new(Empty::new());
    *response.status_mut() = if is_kept { status } else { StatusCode::INSUFFICIENT_STORAGE };
    Ok(response)
}
