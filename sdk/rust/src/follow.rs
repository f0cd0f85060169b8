//! Followers that share a connection to `/-/read`: joining, receiving and leaving.

mod connection;
mod inbox;
mod roster;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::timeout;

use self::connection::Connection;
use self::inbox::Inbox;
pub(crate) use self::inbox::News;
use self::roster::Member;
pub(crate) use self::roster::{Entry, MAX_STREAMS, RawEntry};
use crate::retry::Patience;
use crate::stream::AsyncStream;

/// The connections with a running task, by their routes.
#[derive(Default)]
struct Connections(Mutex<HashMap<String, Vec<Arc<Connection>>>>);

/// Reads with times have their own route, so that their cost and their failures stay there.
pub(crate) fn read_route(scope: &str, has_times: bool) -> String {
    format!("/-/read{scope}{}", if has_times { "?times=true" } else { "" })
}

/// A follower on a connection. Dropping it leaves.
pub(crate) struct Membership {
    connection: Arc<Connection>,
    name: String,
    inbox: Arc<Inbox>,
}

impl Membership {
    /// `None` if the follower has to long-poll.
    pub(crate) fn join(
        stream: &AsyncStream,
        offset: &str,
        has_times: bool,
        patience: Patience,
    ) -> Option<Self> {
        let AsyncStream { session, path, .. } = stream;
        let (route, name) = (read_route(&path.scope, has_times), path.name.clone());
        if !session.settings.shares_live_reads() || session.pauses.has(&route) {
            return None;
        }
        let inbox = Arc::<Inbox>::default();
        let is_patient = patience == Patience::Unlimited;
        let member = Member { offset: offset.parse().ok()?, inbox: inbox.clone(), is_patient };

        let all = session.shared::<Connections>();
        let mut routes = all.0.lock();
        let connections = routes.entry(route.clone()).or_default();
        let found = (connections.iter().find(|it| it.roster.lock().has(&name)))
            .or_else(|| connections.iter().find(|it| it.roster.lock().has_room()));
        let (is_new, connection) = (found.is_none(), found.cloned().unwrap_or_default());
        if is_new {
            connections.push(connection.clone());
        }
        connection.roster.lock().add(&name, stream.incarnation(), member);
        drop(routes);

        connection.changed.notify_one();
        if is_new {
            connection.start(session.clone(), route);
        }
        Some(Self { connection, name, inbox })
    }

    /// Waits for messages. It is [`News::Quiet`] after `quiet_time`, unless the connection fails.
    pub(crate) async fn next(&self, quiet_time: Duration) -> News {
        loop {
            match timeout(quiet_time, self.inbox.take()).await {
                Ok(news) => return news,
                Err(_) if self.connection.roster.lock().is_failing => {}
                Err(_) => return News::Quiet,
            }
        }
    }
}

impl Drop for Membership {
    fn drop(&mut self) {
        self.connection.roster.lock().remove(&self.name, &self.inbox);
        self.connection.changed.notify_one();
    }
}
