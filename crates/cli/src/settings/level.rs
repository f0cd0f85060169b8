//! The levels of `--defaults`: safer defaults, which an existing deployment has to ask for.
//!
//! A released level never changes. A stricter default becomes a row of the next level. A change
//! without a flag is a field of `Config`, which `ServeArgs::into_config` sets from the level.

use std::fmt;
use std::time::Duration;

use derive_more::Display;
use headwater_server::config::Config;
use headwater_server::hosts::{Host, Hosts};

use crate::units::DurationArg;

/// Each level includes the earlier ones.
#[derive(Debug, Display, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub(crate) enum Level {
    #[value(name = "0.7")]
    #[display("0.7")]
    V0_7,
    #[value(name = "0.9")]
    #[display("0.9")]
    V0_9,
    #[value(name = "0.11")]
    #[display("0.11")]
    V0_11,
}

struct Row {
    since: Level,
    key: &'static str,
    /// The value for a server with these other settings, if the row applies to it.
    value: fn(&Config) -> Option<String>,
}

const ROWS: [Row; 7] = [
    Row {
        since: Level::V0_7,
        key: "container-quota",
        value: |config| config.memory_limit.is_none().then(|| "refuse".to_owned()),
    },
    Row {
        since: Level::V0_7,
        key: "strict-memory",
        value: |config| config.memory_limit.is_some().then(|| "true".to_owned()),
    },
    Row {
        since: Level::V0_7,
        key: "jwt-scope-claim",
        value: |config| {
            let jwt = config.auth.as_ref()?.jwt.as_ref()?;
            jwt.has_templates().then(|| "none".to_owned())
        },
    },
    Row { since: Level::V0_7, key: "allowed-hosts", value: hosts_of_dev },
    Row {
        since: Level::V0_7,
        key: "forward-moved",
        value: |config| config.store.durable_in.is_some().then(|| "true".to_owned()),
    },
    Row { since: Level::V0_7, key: "store-delete-after", value: longest_delete_after },
    Row { since: Level::V0_9, key: "whole-reads", value: |_| Some("true".to_owned()) },
];

/// What clients notice of the newest level, besides its rows.
const WITHOUT_FLAGS: &str = "refuses an atomic request of which only a part is a repetition, \
                             sends the id of an SSE event after its data, lets only credentials \
                             with the action create close a stream, and refuses to resume a \
                             download whose beginning is discarded";

/// An eighth of the default of `--purge-within`.
const DELETE_AFTER_MAX: Duration = Duration::from_hours(21);

/// A setting to which a level gives another default. It is displayed as a flag.
#[derive(Debug)]
pub(crate) struct Change {
    pub(crate) level: Level,
    pub(crate) key: &'static str,
    value: String,
}

impl Level {
    pub(crate) const NEWEST: Self = Self::V0_11;

    /// What this level changes in `config`. It leaves each setting that `is_given`.
    pub(crate) fn changes(self, config: &Config, is_given: impl Fn(&str) -> bool) -> Vec<Change> {
        let rows = ROWS.iter().filter(|row| row.since <= self && !is_given(row.key));
        rows.filter_map(|row| {
            Some(Change { level: self, key: row.key, value: (row.value)(config)? })
        })
        .collect()
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "--{}={}", self.key, self.value)
    }
}

/// One line for a server without a level.
pub(crate) fn advice(config: &Config, is_given: impl Fn(&str) -> bool) -> String {
    let level = Level::NEWEST;
    let flags: Vec<_> = level.changes(config, is_given).iter().map(Change::to_string).collect();
    let effect = if flags.is_empty() {
        "change no other setting".to_owned()
    } else {
        format!("set {}", flags.join(" "))
    };
    format!(
        "defaults = \"{level}\" is recommended, and would {effect}; it also {WITHOUT_FLAGS}; see \
         docs/configuration.md"
    )
}

fn hosts_of_dev(config: &Config) -> Option<String> {
    let hosts = Hosts::of_this_machine(config.public_url.as_deref().and_then(Host::of_url));
    let names: Vec<_> = hosts.names().iter().map(String::as_str).collect();
    (config.auth.is_none() && config.listen.ip().is_loopback()).then(|| names.join(","))
}

/// More than an eighth of `--purge-within` would move the deadline of erasure.
fn longest_delete_after(config: &Config) -> Option<String> {
    let time = Duration::from_secs(config.purge_within.as_secs() / 8).min(DELETE_AFTER_MAX);
    let applies = config.store.url().is_some() && time > config.store.delete_after;
    applies.then(|| DurationArg(time).to_string())
}
