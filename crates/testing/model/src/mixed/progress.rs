//! The end of a mixed case: writes have stopped, and workers do their job. Each pending message
//! must then be delivered or reported as discarded, and the server must become idle.

use serde_json::{Value, json};

use super::case::Case;
use crate::ask::Ask;
use crate::generate::pool::{claim, complete_ack};
use crate::generate::subscription::acknowledge_all;
use crate::json::{elements, text};
use crate::model::{Key, Subscription};

/// Longer than each delay, lease and age in a case.
const ROUND_MS: u64 = 75_000;
const ROUNDS_MAX: usize = 12;

/// Longer than each timer of the server.
const IDLE_MS: u64 = 2 * 3_600_000;

impl Case {
    pub(super) fn check_progress(&mut self) -> Result<(), String> {
        for (_, id) in self.subscriptions() {
            self.exchange(&self.scope.request("PATCH", &id, &json!({ "paused": false })))?;
            self.check_deliveries()?;
        }
        for _ in 0..ROUNDS_MAX {
            for key in self.subscriptions() {
                self.work(&key)?;
            }
            self.pass(ROUND_MS)?;
            if !self.model.subscriptions.values().any(Subscription::has_pending) {
                return self.check_idle();
            }
        }
        Err("messages are still pending".to_owned())
    }

    /// Processes the wake of a subscription, if there is one.
    fn work(&mut self, key: &Key) -> Result<(), String> {
        if self.model.subscriptions[key].is_pool() {
            return self.work_in_pool(key);
        }
        if self.model.subscriptions[key].is_claimable() {
            let claim = format!("{}/claim", key.1);
            self.exchange(&self.scope.request("POST", &claim, &json!({ "worker": "last" })))?;
        }
        let subscription = self.model.subscriptions[key].clone();
        if subscription.is_leased() {
            for link in
                elements(&subscription.lease["streams"]).filter(|it| it["has_pending"] == true)
            {
                self.read_pending(&key.0, link)?;
            }
            self.exchange(&acknowledge_all(&self.scope, &key.1, &subscription))?;
        }
        self.check_deliveries()
    }

    /// Claims all ready streams of a pool, and processes all its wakes.
    fn work_in_pool(&mut self, key: &Key) -> Result<(), String> {
        self.exchange(&claim(&self.scope, &key.1, "last", 500))?;
        let sent = self.model.wakes.clone();
        for wake in self.model.subscriptions[key].pool.running(&sent) {
            self.read_pending(&key.0, &wake["streams"][0])?;
            let path = format!("{}/ack", key.1);
            self.exchange(&self.scope.request("POST", &path, &complete_ack(wake)))?;
        }
        self.check_deliveries()
    }

    /// Reads what a wake has announced. The model checks each page, and each refusal.
    fn read_pending(&mut self, bucket: &str, link: &Value) -> Result<(), String> {
        let mut ask = Ask::of_key(&(bucket.to_owned(), text(&link["path"]).to_owned()));
        let mut next = Some(text(&link["acked_offset"]).to_owned());
        while let Some(from) = next.filter(|from| from.as_str() < text(&link["tail_offset"])) {
            ask.query =
                vec![("offset", from), ("incarnation", text(&link["incarnation"]).to_owned())];
            let page = self.exchange(&ask)?;
            next =
                page.header("stream-next-offset").filter(|_| page.status == 200).map(str::to_owned);
        }
        Ok(())
    }

    fn check_idle(&mut self) -> Result<(), String> {
        // Rules and lifetimes have their last effects.
        self.pass(IDLE_MS)?;
        self.pass(IDLE_MS)?;
        let before = self.host.writes();
        self.pass(IDLE_MS)?;
        if self.host.writes() == before { Ok(()) } else { Err("the idle server writes".to_owned()) }
    }
}
