//! The defaults that depend on other settings.

use std::time::Duration;

use derive_more::Display;
use headwater_server::config::{Config, ObjectStore};

use crate::units::DurationArg;

/// The default for a server with these other settings, if it is not the one that the flag declares.
type Rule = fn(&Config) -> Option<String>;

const RULES: [(&str, Rule); 5] = [
    ("strict-memory", |config| config.memory_limit.map(|_| "true".to_owned())),
    ("jwt-scope-claim", |config| {
        let jwt = config.auth.as_ref()?.jwt.as_ref()?;
        jwt.has_templates().then(|| "none".to_owned())
    }),
    ("allowed-hosts", |config| {
        Some(config.default_hosts()?.names().iter().cloned().collect::<Vec<_>>().join(","))
    }),
    ("forward-moved", |config| config.store.durable_in.as_ref().map(|_| "true".to_owned())),
    ("store-delete-after", delete_after),
];

/// A backup or a restore needs some time to read the objects that it has listed.
const DELETE_AFTER_MIN: Duration = Duration::from_mins(10);

/// About as many commits as a store keeps with the default settings.
const KEPT_WINDOWS_MAX: u32 = 1_500_000;

/// The default of a setting. It is displayed as a flag.
#[derive(Debug, Display)]
#[display("--{key}={value}")]
pub(crate) struct Computed {
    key: &'static str,
    value: String,
}

/// The defaults that follow from `config`, for each setting that is not given.
pub(crate) fn defaults(config: &Config, is_given: impl Fn(&str) -> bool) -> Vec<Computed> {
    let rules = RULES.into_iter().filter(|(key, _)| !is_given(key));
    rules.filter_map(|(key, rule)| Some(Computed { key, value: rule(config)? })).collect()
}

/// The shortest time between two commits. Hardly any store takes one in less than a millisecond.
pub(crate) fn commit_interval(store: &ObjectStore) -> Duration {
    store.window().max(Duration::from_millis(1))
}

fn delete_after(config: &Config) -> Option<String> {
    let store = &config.store;
    // More would move the deadline of erasure.
    let mut time = Duration::from_secs(config.purge_within.as_secs() / 8);
    if store.window() < ObjectStore::default().window() {
        time = time.min(commit_interval(store) * KEPT_WINDOWS_MAX);
    }
    let time = time.max(DELETE_AFTER_MIN);
    (store.url().is_some() && time < store.delete_after).then(|| DurationArg(time).to_string())
}
