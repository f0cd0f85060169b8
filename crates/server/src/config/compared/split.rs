//! Compares the settings of the nodes on both sides of a split. Those of the target apply to the
//! moving buckets from the split on.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use headwater_core::ids::BucketId;
use headwater_replication::split::RunningNode;

use super::published;
pub(crate) use super::published::to_publish;
use super::table::FORWARD_MOVED;
use super::values::Settings;
use crate::config::Config;

/// The most nodes that one sentence names.
const NAMED_NODES_MAX: usize = 8;

/// How the nodes of the target differ from the owner of the source.
#[derive(Default)]
pub(crate) struct Comparison<'a> {
    /// The URLs of the nodes, by the setting with which they protect the buckets less.
    weaker: BTreeMap<&'static str, BTreeSet<&'a str>>,
    /// The same for all other differences.
    different: BTreeMap<&'static str, BTreeSet<&'a str>>,
    /// The nodes that have published no settings.
    unknown: BTreeSet<&'a str>,
}

impl<'a> Comparison<'a> {
    pub(crate) fn new(
        config: &Config,
        nodes: &'a [RunningNode],
        buckets: &BTreeSet<BucketId>,
    ) -> Self {
        let own = published::values(config);
        let mut comparison = Self::default();
        for RunningNode { url, settings } in nodes {
            let Some(settings) = settings else {
                comparison.unknown.insert(url);
                continue;
            };
            let weaker = published::weaker(Settings(&own), Settings(settings), buckets);
            for name in published::differing(Settings(&own), Settings(settings)) {
                if name != FORWARD_MOVED && !weaker.contains(&name) {
                    comparison.different.entry(name).or_default().insert(url);
                }
            }
            for name in weaker {
                comparison.weaker.entry(name).or_default().insert(url);
            }
        }
        comparison
    }

    /// Why the split needs the consent of the operator, as a clause.
    pub(crate) fn objection(&self) -> Option<String> {
        let weaknesses = self.weaknesses()?;
        Some(format!(
            "{weaknesses}; restart them with the settings of this cluster, or split with \
             --allow-weaker-access"
        ))
    }

    /// One line for each difference that is no weakness.
    pub(crate) fn notes(&self) -> Vec<String> {
        let describe = |(name, nodes)| {
            format!("--{name} differs from that of this cluster at {}", list(nodes))
        };
        self.different.iter().map(describe).collect()
    }

    /// How the target protects less, as a clause.
    pub(crate) fn weaknesses(&self) -> Option<String> {
        let describe = |(name, nodes)| format!("--{name} differs at {}", list(nodes));
        let mut all: Vec<_> = self.weaker.iter().map(describe).collect();
        if !self.unknown.is_empty() {
            all.push(format!("the settings of {} are unknown", list(&self.unknown)));
        }
        (!all.is_empty()).then(|| {
            format!("new nodes would admit requests that this cluster refuses ({})", all.join("; "))
        })
    }
}

/// A note on the nodes that will answer 421 for the buckets of the other side.
pub(crate) fn note_on_forwarding<'a>(
    nodes: impl Iterator<Item = &'a RunningNode>,
) -> Option<String> {
    let forwards = |node: &RunningNode| {
        node.settings.as_ref().is_some_and(|values| Settings(values).is_set(FORWARD_MOVED))
    };
    let others: BTreeSet<_> =
        nodes.filter(|node| !forwards(node)).map(|node| node.url.as_str()).collect();
    (!others.is_empty()).then(|| {
        format!(
            "--{FORWARD_MOVED} is not set at {}: there, requests for the other cluster's buckets \
             can get 421",
            list(&others)
        )
    })
}

fn list(nodes: &BTreeSet<&str>) -> String {
    let named = nodes.iter().copied().take(NAMED_NODES_MAX).collect::<Vec<_>>().join(", ");
    match nodes.len().saturating_sub(NAMED_NODES_MAX) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}
