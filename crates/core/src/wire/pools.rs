//! The path and the query of a claim on all pools of one name (`protocol.md` §25.11).

use std::collections::BTreeSet;
use std::sync::Arc;

use super::path::{self, Target};
use super::query;
use crate::ids::{BucketId, SubscriptionName};
use crate::invalid::{Invalid, code};

/// The most clusters that a claim can name.
pub const CLUSTERS_MAX: usize = 100;

/// Whether this is the path of such a claim.
pub fn is_claim(target: &Target) -> bool {
    encoded_name(target).is_some()
}

/// The name of the pools in the path of such a claim.
pub fn name(target: &Target) -> Result<Arc<str>, Invalid> {
    let name = path::decode(encoded_name(target).unwrap_or_default())?;
    match SubscriptionName::new(BucketId::base(), &name) {
        Ok(_) => Ok(name.into()),
        Err(bad) => Err(Invalid::new(code::INVALID_REQUEST, bad.rule)),
    }
}

fn encoded_name(target: &Target) -> Option<&str> {
    let Target::Operational(rest) = target else { return None };
    rest.strip_prefix("pools/")?.strip_suffix("/claim")
}

/// The clusters that a worker knows, by the URLs of their stores. The claim is for the first one,
/// and the others follow by their distance from it. Splits make a tree of clusters, so each of them
/// can tell the way from this list and its own neighbors.
#[derive(Debug)]
pub struct KnownClusters(Vec<String>);

impl KnownClusters {
    /// Reads the parameter `cluster`. The URL of a store has no comma.
    pub fn parse(raw: Option<&str>) -> Result<Self, Invalid> {
        let [list] = query::parameters(raw, ["cluster"])?;
        let all = list.iter().flat_map(|list| list.split(',')).take(CLUSTERS_MAX + 1);
        let all: Vec<_> = all.map(str::to_owned).collect();
        if all.len() > CLUSTERS_MAX || all.iter().any(String::is_empty) {
            let expected = format!("1 to {CLUSTERS_MAX} stores with commas between them");
            return Err(query::malformed("cluster", &expected, &list.unwrap_or_default()));
        }
        Ok(Self(all))
    }

    /// The neighbor to which the cluster `own` passes the claim on. A cluster that the worker does
    /// not know serves it, so that the worker learns of it.
    pub fn next_hop(&self, own: &str, neighbors: &BTreeSet<&str>) -> Option<&str> {
        let nearer = &self.0[..self.0.iter().position(|it| it == own)?];
        nearer.iter().map(String::as_str).find(|it| neighbors.contains(*it))
    }

    /// Whether a response of the cluster `own` tells the worker of a cluster that it does not know.
    pub fn lacks_any(&self, own: &str, neighbors: &BTreeSet<&str>) -> bool {
        let is_known = |cluster: &str| self.0.iter().any(|it| it == cluster);
        !(neighbors.is_empty() || is_known(own) && neighbors.iter().all(|it| is_known(it)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `a` has given buckets to `b` and `d`, and `b` some of its own to `c`.
    const TREE: [(&str, &[&str]); 4] =
        [("a", &["b", "d"]), ("b", &["a", "c"]), ("c", &["b"]), ("d", &["a"])];

    fn for_each_cluster<T>(ask: impl Fn(&str, &BTreeSet<&str>) -> T) -> [T; 4] {
        TREE.map(|(own, neighbors)| ask(own, &neighbors.iter().copied().collect()))
    }

    #[test]
    fn each_known_cluster_finds_the_way_to_the_first_one() {
        let hops = |query| {
            let known = KnownClusters::parse(Some(query)).unwrap();
            for_each_cluster(|own, near| known.next_hop(own, near).unwrap_or("here").to_owned())
        };
        assert_eq!(hops("cluster=c,b,a,d"), ["b", "c", "here", "a"]);
        assert_eq!(hops("cluster=d,a,b,c"), ["d", "a", "b", "here"]);
        assert_eq!(hops("cluster=b,a"), ["b", "here", "here", "here"]);
        assert_eq!(hops(""), ["here"; 4]);
    }

    #[test]
    fn a_cluster_has_news_if_the_worker_lacks_it_or_a_neighbor() {
        let known = KnownClusters::parse(Some("cluster=a,b,d")).unwrap();
        assert_eq!(
            for_each_cluster(|own, it| known.lacks_any(own, it)),
            [false, true, true, false]
        );
        assert!(!known.lacks_any("never split", &BTreeSet::new()));
    }
}
