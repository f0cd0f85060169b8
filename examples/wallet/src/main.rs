//! A service for wallets. Several processes can run side by side.

mod account;
mod api;
mod error;
mod receipts;
mod totals;

use std::{env, io};

use futures_util::FutureExt as _;
use headwater_client::{AsyncHeadwater, BoxError, Cancellation};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().with_writer(io::stderr).init();
    let url = env::var("STREAM_URL").unwrap_or_else(|_| "http://127.0.0.1:4440".to_owned());
    let key = env::var("STREAM_KEY").map_err(|error| format!("STREAM_KEY: {error}"))?;
    let address = env::var("LISTEN").unwrap_or_else(|_| "127.0.0.1:3002".to_owned());

    let bucket = AsyncHeadwater::new(&url, Some(&key)).bucket("wallet")?;
    let subscription = receipts::subscribe(&bucket).await?;
    let stop = stop_at_signal()?;
    let (publisher, totals) = watch::channel(None);
    let app = api::App { accounts: account::cache(&bucket), totals, stop: stop.clone() };
    let listener = TcpListener::bind(address).await?;
    println!("listening on http://{}", listener.local_addr()?);

    let server = axum::serve(listener, api::router(app)).with_graceful_shutdown(stop.cancelled());
    // If one part fails, the others stop in order too.
    let (served, projected, worked) = tokio::join!(
        server.into_future().inspect(|_| stop.cancel()),
        totals::project(&bucket, publisher, &stop).inspect(|_| stop.cancel()),
        receipts::work(&bucket, &subscription, &stop).inspect(|_| stop.cancel()),
    );
    served?;
    projected?;
    Ok(worked?)
}

/// SIGTERM and Ctrl-C cancel the result.
fn stop_at_signal() -> io::Result<Cancellation> {
    let stop = Cancellation::new();
    for kind in [SignalKind::terminate(), SignalKind::interrupt()] {
        let mut signals = signal(kind)?;
        let stop = stop.clone();
        tokio::spawn(async move {
            signals.recv().await;
            stop.cancel();
        });
    }
    Ok(stop)
}
