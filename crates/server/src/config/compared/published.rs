//! The settings that a node publishes in the store, so that the source of a split can compare them.

use std::collections::BTreeSet;

use headwater_core::ids::BucketId;
use headwater_replication::layout::SettingValues;

use super::table::ROWS;
use super::values::Settings;
use super::weaker::Sides;
use crate::config::Config;

/// `None` if no split needs them: the node is not of a target, and forwards nothing.
pub(crate) fn to_publish(config: &Config) -> Option<SettingValues> {
    (config.store.split_from.is_some() || config.store.forward_moved).then(|| values(config))
}

pub(super) fn values(config: &Config) -> SettingValues {
    ROWS.iter().filter_map(|row| Some((row.name.to_owned(), (row.values)(config)?))).collect()
}

/// The flags that apply to both nodes, but have different values.
pub(super) fn differing(
    source: Settings<'_>,
    target: Settings<'_>,
) -> impl Iterator<Item = &'static str> {
    let differs = move |name: &&str| {
        source.0.get(*name).zip(target.0.get(*name)).is_some_and(|(one, other)| one != other)
    };
    ROWS.iter().map(|row| row.name).filter(differs)
}

/// The flags with which the target admits requests for `buckets` that the source refuses.
pub(super) fn weaker(
    source: Settings<'_>,
    target: Settings<'_>,
    buckets: &BTreeSet<BucketId>,
) -> Vec<&'static str> {
    let sides = |name| Sides { name, source, target, buckets };
    let rows = ROWS.iter().filter(|row| row.is_weaker.is_some_and(|it| it(sides(row.name))));
    rows.map(|row| row.name).collect()
}
