//! Resolves the hosts of webhooks. A lookup blocks a thread and cannot be cancelled, so concurrent
//! requests to one host share it. A name server that hangs then takes one thread, not all of them.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, ToSocketAddrs as _};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::common::blocking::{LOOKUP, Thread};
use crate::common::limits::Tenant;

type Addresses = Result<Vec<IpAddr>, String>;

/// The result of a lookup, once it has ended.
type Lookup = watch::Receiver<Option<Addresses>>;

#[derive(Default)]
pub(super) struct Resolver {
    running: Arc<Mutex<HashMap<String, Lookup>>>,
}

impl Resolver {
    pub(super) async fn resolve(&self, tenant: Tenant, host: &str) -> Addresses {
        if let Ok(address) = host.parse() {
            return Ok(vec![address]);
        }
        let ask_system = |host: &str| Ok((host, 0).to_socket_addrs()?.map(|at| at.ip()).collect());
        result(self.join(host, LOOKUP.thread(tenant).await, ask_system)).await
    }

    /// The running lookup of `host`, or a new one by `look_up`.
    fn join(
        &self,
        host: &str,
        thread: Thread<'_>,
        look_up: impl FnOnce(&str) -> io::Result<Vec<IpAddr>> + Send + 'static,
    ) -> Lookup {
        let (host, mut running) = (host.to_ascii_lowercase(), self.running.lock());
        if let Some(lookup) = running.get(&host) {
            return lookup.clone();
        }
        let (sender, lookup) = watch::channel(None);
        running.insert(host.clone(), lookup.clone());
        let running = Arc::clone(&self.running);
        thread.run(move || {
            let addresses = look_up(&host).map_err(|error| error.to_string());
            running.lock().remove(&host);
            sender.send_replace(Some(addresses));
        });
        lookup
    }
}

async fn result(mut lookup: Lookup) -> Addresses {
    let ended = lookup.wait_for(Option::is_some).await.ok().and_then(|ended| ended.clone());
    ended.ok_or("the lookup of the host was cancelled")?
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;
    use std::sync::mpsc;

    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn requests_share_a_lookup_that_hangs_and_no_result_is_kept() {
        let (resolver, address) = (Resolver::default(), IpAddr::from(Ipv4Addr::LOCALHOST));
        let thread = || LOOKUP.thread(Tenant::SOLE).now_or_never().unwrap();
        let at_once = |host| result(resolver.join(host, thread(), move |_| Ok(vec![address])));
        let (end, ended) = mpsc::channel::<&str>();
        // The request that began the lookup has timed out.
        drop(
            resolver.join("slow", thread(), move |_| Err(io::Error::other(ended.recv().unwrap()))),
        );
        let waiting = at_once("Slow");
        assert_eq!(at_once("other").await, Ok(vec![address]));
        end.send("no answer").unwrap();
        assert_eq!(waiting.await, Err("no answer".into()));
        assert_eq!(at_once("slow").await, Ok(vec![address]));
    }
}
