//! List cases: mixed cases with many changes of attributes. Followers with filters keep rows from
//! the change feed alone, which must equal the filtered listing after each poll.

use std::collections::BTreeMap;

use serde_json::Value;

use super::case::{Case, LiveList};
use super::host::Stop;
use crate::generate::list::{self, LISTS};
use crate::json::{elements, text};
use crate::rng::Rng;

impl Case {
    /// Does what a list case does before an ordinary step.
    pub(super) fn write_and_follow(&mut self, rng: &mut Rng<'_>) -> Result<(), String> {
        if self.model.bucket_ids().is_empty() {
            return Ok(());
        }
        // The model thus learns which subscriptions the entries of a listing can still name.
        self.pass(0)?;
        self.exchange(&list::write(rng, &self.model, &self.scope))?;
        self.check_deliveries()?;
        if rng.one_in(25) {
            self.restart(Stop::Crash)?;
        }
        // A follower thus gets several changes of a stream at once.
        let at = rng.pick(&[0, 1, 2]);
        self.follow(at)?;
        if rng.one_in(4) {
            let appended = self.exchange(&list::append(rng, &self.model, &self.scope))?;
            self.check_deliveries()?;
            let changes = self.follow(at)?;
            if elements(&changes["streams"]).any(|entry| entry["status"] == "Unmatched") {
                return Err("an append has reported a stream that does not match".to_owned());
            }
            let is_silent = appended.status < 300 && elements(&changes["streams"]).count() == 0;
            self.model.coverage.count("list: append sends nothing", is_silent);
        }
        Ok(())
    }

    /// Lets a follower poll, and compares its rows with the listing. Returns the changes.
    fn follow(&mut self, at: usize) -> Result<Value, String> {
        let mut ask = list::read(&self.scope, "changes", LISTS[at]);
        let LiveList { token, mut rows } = std::mem::take(&mut self.lists[at]);
        ask.query.extend(token.clone().map(|token| ("after", token)));
        let changes: Value = serde_json::from_slice(&self.exchange(&ask)?.body).unwrap_or_default();
        let coverage = &mut self.model.coverage;
        if changes["complete"] == true {
            coverage.count("list: token gives the whole listing", token.is_some());
            rows.clear();
        }
        for entry in elements(&changes["streams"]) {
            let (name, row) = row(entry);
            match text(&entry["status"]) {
                "Deleted" => coverage.count("list: row is deleted", rows.remove(&name).is_some()),
                "Unmatched" => coverage.count("list: row leaves", rows.remove(&name).is_some()),
                _ => coverage.count("list: row changes", rows.insert(name, row).is_some()),
            }
        }

        let listing = self.exchange(&list::read(&self.scope, "streams", LISTS[at]))?;
        let listing: Value = serde_json::from_slice(&listing.body).unwrap_or_default();
        let mut listed: BTreeMap<_, _> = elements(&listing["streams"]).map(row).collect();
        // Listings do not have this parameter.
        listed.retain(|name, _| ask.param("stream").is_none_or(|only| only == name));
        if rows != listed {
            return Err(format!("the follower has {rows:?}, and the listing {listed:?}"));
        }
        self.lists[at] = LiveList { token: Some(text(&changes["next"]).to_owned()), rows };
        Ok(changes)
    }
}

/// The name of an entry, and the members whose changes the feed reports.
fn row(entry: &Value) -> (String, Value) {
    let mut row = entry.clone();
    row["retention_waits_for"].take();
    (text(&entry["stream_id"]).to_owned(), row)
}
