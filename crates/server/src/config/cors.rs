//! CORS rules: which origins may use which buckets from a browser.

use std::collections::{BTreeMap, BTreeSet};

use headwater_core::ids::BucketId;

/// The bucket name in a rule for streams on the base surface, which are in no bucket.
const BASE: &str = "/";

/// In a rule: all buckets without a rule of their own, or all origins.
const ANY: &str = "*";

/// The allowed origins of each bucket. Without rules, all origins are allowed.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Cors {
    pub(super) buckets: BTreeMap<String, Origins>,
    pub(super) others: Option<Origins>,
}

/// The allowed origins of a bucket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Origins {
    Any,
    These(BTreeSet<String>),
}

/// A rule: `BUCKET=ORIGIN[,ORIGIN…]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rule {
    /// A bucket id, `/` or `*`.
    bucket: String,
    origins: Origins,
}

/// The result of the rules for a request, which determines the CORS headers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OriginDecision {
    /// All origins are allowed.
    Any,
    /// This origin is allowed, others may not be. `named` says whether a rule names it.
    This { named: bool },
    /// The origin is not allowed, or the request has none.
    None,
}

impl Rule {
    /// Parses a rule. The error says what is wrong.
    pub fn parse(text: &str) -> Result<Self, String> {
        let (bucket, origins) = text.split_once('=').ok_or("a rule is BUCKET=ORIGIN[,ORIGIN…]")?;
        if bucket != ANY && bucket != BASE {
            BucketId::parse(bucket).map_err(|bad| {
                format!("{}; {BASE} names the streams in no bucket, {ANY} all others", bad.rule)
            })?;
        }
        let origins = if origins == ANY {
            Origins::Any
        } else {
            let checked = origins.split(',').map(|origin| {
                if is_origin(origin) { Ok(origin.to_owned()) } else { Err(bad_origin(origin)) }
            });
            Origins::These(checked.collect::<Result<_, _>>()?)
        };
        Ok(Self { bucket: bucket.to_owned(), origins })
    }
}

fn bad_origin(origin: &str) -> String {
    format!(
        "an origin is {ANY} or like https://app.example.com:8443, as browsers write it: {origin:?}"
    )
}

/// Whether a string is an origin as browsers write it (RFC 6454 §6.2). It has a scheme, a host in
/// lower case, and a port unless that is the default.
fn is_origin(text: &str) -> bool {
    let Some((scheme, host)) = text.split_once("://") else { return false };
    let is_scheme = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b"+-.".contains(&b);
    let is_host = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b"-._~[]:%".contains(&b);
    let usual = match scheme {
        "http" => host.ends_with(":80"),
        "https" => host.ends_with(":443"),
        _ => false,
    };
    !scheme.is_empty()
        && scheme.bytes().all(is_scheme)
        && !host.is_empty()
        && host.bytes().all(is_host)
        && !usual
}

impl Cors {
    /// Combines rules. Several rules for one bucket add up.
    pub fn new(rules: impl IntoIterator<Item = Rule>) -> Self {
        let mut named: BTreeMap<String, Origins> = BTreeMap::new();
        for Rule { bucket, origins } in rules {
            let together = match (named.remove(&bucket), origins) {
                (None, origins) => origins,
                (Some(Origins::These(mut all)), Origins::These(more)) => {
                    all.extend(more);
                    Origins::These(all)
                }
                (Some(Origins::Any), _) | (_, Origins::Any) => Origins::Any,
            };
            named.insert(bucket, together);
        }
        let others = named.remove(ANY);
        Self { buckets: named, others }
    }

    /// The rules in the form of [`Rule::parse`].
    pub(crate) fn rules(&self) -> impl Iterator<Item = String> {
        let named = self.buckets.iter().map(|(bucket, origins)| (bucket.as_str(), origins));
        let all = named.chain(self.others.iter().map(|origins| (ANY, origins)));
        all.flat_map(|(bucket, origins)| match origins {
            Origins::Any => vec![format!("{bucket}={ANY}")],
            Origins::These(all) => all.iter().map(|origin| format!("{bucket}={origin}")).collect(),
        })
    }

    /// Whether all origins are allowed for everything.
    pub(crate) fn is_open(&self) -> bool {
        self.buckets.is_empty() && matches!(self.others, None | Some(Origins::Any))
    }

    /// The rule for `bucket`, or for the server itself if there is no bucket.
    fn rule(&self, bucket: Option<&BucketId>) -> Option<&Origins> {
        let own = bucket.and_then(|bucket| {
            self.buckets.get(if bucket.is_base() { BASE } else { bucket.as_str() })
        });
        own.or(self.others.as_ref())
    }

    /// Whether a rule allows `origin` for `bucket`. Without a rule the result is false, unlike in
    /// [`Cors::decide`].
    pub(crate) fn names(&self, bucket: Option<&BucketId>, origin: &str) -> bool {
        match self.rule(bucket) {
            None => false,
            Some(Origins::Any) => true,
            Some(Origins::These(all)) => all.contains(origin),
        }
    }

    /// The decision for `origin` and `bucket`, or for the server itself.
    pub(crate) fn decide(&self, bucket: Option<&BucketId>, origin: Option<&str>) -> OriginDecision {
        match (self.rule(bucket), origin) {
            (None | Some(Origins::Any), _) => OriginDecision::Any,
            (Some(Origins::These(all)), Some(origin)) if all.contains(origin) => {
                OriginDecision::This { named: true }
            }
            (Some(Origins::These(_)), _) => OriginDecision::None,
        }
    }

    /// The decision for a bucket whose existence `origin` must not learn. It is the same for all
    /// such buckets, whether they exist and have rules or not.
    pub(crate) fn decide_for_all(&self, origin: Option<&str>) -> OriginDecision {
        if self.is_open() {
            return OriginDecision::Any;
        }
        let is_named = |origin: &str| {
            let mut rules = self.buckets.values().chain(&self.others);
            rules.any(|rule| matches!(rule, Origins::These(all) if all.contains(origin)))
        };
        let may_any = matches!(self.others, None | Some(Origins::Any));
        match origin {
            Some(origin) if is_named(origin) => OriginDecision::This { named: true },
            Some(_) if may_any => OriginDecision::This { named: false },
            _ => OriginDecision::None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cors(rules: &[&str]) -> Cors {
        Cors::new(rules.iter().map(|rule| Rule::parse(rule).unwrap()))
    }

    #[test]
    fn a_rule_needs_a_bucket_and_serialized_origins() {
        for good in [
            "demo=*",
            "/=https://a.example",
            "*=http://localhost:5173,https://[::1]:8443",
            "demo=tauri://localhost",
        ] {
            assert!(Rule::parse(good).is_ok(), "{good}");
        }
        for bad in [
            "demo",
            "demo=",
            "=https://a.example",
            "abc=https://a.example",
            "Demo=https://a.example",
            "demo=a.example",
            "demo=https://A.example",
            "demo=https://a.example/",
            "demo=https://a.example:443",
            "demo=http://a.example:80",
            "demo=https://a.example,",
            "demo=https://a.example, https://b.example",
            "demo=*,https://a.example",
            "demo=null",
            "demo=://a",
        ] {
            assert!(Rule::parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_bucket_has_its_own_rule_or_that_of_all_others() {
        let rules = ["demo=https://a.example", "demo=https://b.example", "*=https://c.example"];
        let cors = cors(&rules);
        let (demo, other) = (BucketId::parse("demo").unwrap(), BucketId::parse("other").unwrap());
        let decide = |bucket, origin: &str| cors.decide(bucket, Some(origin));
        assert_eq!(decide(Some(&demo), "https://a.example"), OriginDecision::This { named: true });
        assert_eq!(decide(Some(&demo), "https://b.example"), OriginDecision::This { named: true });
        assert_eq!(decide(Some(&demo), "https://c.example"), OriginDecision::None);
        for bucket in [Some(&other), Some(&BucketId::base()), None] {
            assert_eq!(decide(bucket, "https://c.example"), OriginDecision::This { named: true });
            assert_eq!(decide(bucket, "https://a.example"), OriginDecision::None);
            assert_eq!(cors.decide(bucket, None), OriginDecision::None);
        }
        assert!(!cors.is_open());
    }

    #[test]
    fn a_wildcard_in_any_rule_of_a_bucket_allows_every_origin() {
        let demo = BucketId::parse("demo").unwrap();
        for rules in [["demo=*", "demo=https://a.example"], ["demo=https://a.example", "demo=*"]] {
            assert_eq!(cors(&rules).decide(Some(&demo), None), OriginDecision::Any);
        }
        assert!(Cors::default().is_open());
    }

    #[test]
    fn the_decision_for_all_buckets_allows_the_origins_of_any_rule() {
        let cors =
            cors(&["demo=https://a.example", "other=https://b.example", "*=https://c.example"]);
        for (origin, expected) in [
            ("https://a.example", OriginDecision::This { named: true }),
            ("https://c.example", OriginDecision::This { named: true }),
            ("https://d.example", OriginDecision::None),
        ] {
            assert_eq!(cors.decide_for_all(Some(origin)), expected, "{origin}");
        }
        assert_eq!(cors.decide_for_all(None), OriginDecision::None);
    }

    #[test]
    fn an_origin_is_named_only_by_a_rule_that_applies_to_the_bucket() {
        let demo = BucketId::parse("demo").unwrap();
        let named = |rules: &[&str]| cors(rules).names(Some(&demo), "https://a.example");
        assert!(named(&["demo=https://a.example"]) && named(&["*=*"]));
        assert!(!named(&[]) && !named(&["demo=https://b.example", "*=*"]));
    }
}
