//! The value of `Stream-Retention`: how much of a stream the server keeps (`protocol.md` §26).

use std::fmt;
use std::num::NonZeroU64;

use serde::{Deserialize, Serialize};

use crate::invalid::{Invalid, code, shown};
use crate::units::{COUNTS, DURATIONS, SIZES, Units};

/// A retention rule. Durations are in milliseconds. The default, `none`, keeps everything.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RetentionRule {
    /// Older messages are discarded.
    pub max_age: Option<NonZeroU64>,
    /// The oldest messages are discarded until at most this many bytes are left, or one message.
    pub max_bytes: Option<NonZeroU64>,
    /// The same for the number of messages.
    pub max_messages: Option<NonZeroU64>,
    /// The stream is deleted this long after its last write.
    pub delete_after: Option<NonZeroU64>,
    /// Messages that a subscription has not acknowledged are kept up to this age.
    pub max_unacked_age: Option<NonZeroU64>,
}

/// How long `max-bytes` and `max-messages` wait for subscriptions without `max-unacked-age`, in
/// milliseconds.
pub const DEFAULT_WAIT_MS: NonZeroU64 = NonZeroU64::new(60 * 60 * 1000).unwrap();

/// The units are spelled out, since `12m` could be taken for a year.
const DURATION_EXAMPLE: &str = "30d (d for days, h for hours, m for minutes, s for seconds or ms \
    for milliseconds; give months and years in days)";

/// The name, the units and an example of each directive, in the order of [`RetentionRule::values`].
const DIRECTIVES: [(&str, Units, &str); 5] = [
    ("max-age", DURATIONS, DURATION_EXAMPLE),
    ("max-bytes", SIZES, "1GiB (bytes, KiB, MiB, GiB or TiB)"),
    ("max-messages", COUNTS, "1000"),
    ("delete-after", DURATIONS, DURATION_EXAMPLE),
    ("max-unacked-age", DURATIONS, DURATION_EXAMPLE),
];

impl RetentionRule {
    /// Parses `none`, or directives such as `max-age=7d, max-bytes=1GiB`.
    pub fn parse(text: &str) -> Result<Self, Invalid> {
        if text.trim().eq_ignore_ascii_case("none") {
            return Ok(Self::default());
        }
        let mut values = [0; DIRECTIVES.len()];
        for directive in text.split(',') {
            let (name, value) = directive.split_once('=').unwrap_or((directive, ""));
            let known =
                DIRECTIVES.iter().position(|known| known.0.eq_ignore_ascii_case(name.trim()));
            let Some(at) = known else {
                let (names, got) = (DIRECTIVES.map(|known| known.0).join(", "), shown(name.trim()));
                return Err(invalid(format!(
                    "a retention rule is none, or has {names}; got {got}"
                )));
            };
            let (name, units, example) = DIRECTIVES[at];
            if values[at] != 0 {
                return Err(invalid(format!("{name} must not be repeated")));
            }
            values[at] = units.parse(value.trim()).filter(|value| *value > 0).ok_or_else(|| {
                invalid(format!("{name} must be above 0, like {example}, got {}", shown(value)))
            })?;
        }
        let rule = Self::from_values(values);
        // A wait without effect would discard messages that the client expects to be kept.
        let shortest = rule.max_age.into_iter().chain(rule.delete_after).min();
        if rule
            .max_unacked_age
            .is_some_and(|wait| !rule.limits_size() && shortest.is_none_or(|age| wait <= age))
        {
            return Err(invalid(
                "max-unacked-age needs max-bytes, max-messages, or a shorter max-age or \
                 delete-after",
            ));
        }
        Ok(rule)
    }

    /// How long its limits of size wait for subscriptions, if it names no `max-unacked-age`.
    pub fn default_wait(self) -> Option<NonZeroU64> {
        (self.limits_size() && self.max_unacked_age.is_none()).then_some(DEFAULT_WAIT_MS)
    }

    fn limits_size(self) -> bool {
        self.max_bytes.or(self.max_messages).is_some()
    }

    /// `None` for the rule `none`.
    pub fn non_empty(self) -> Option<Self> {
        (self != Self::default()).then_some(self)
    }

    /// The values of all directives. 0 stands for a missing one.
    pub(crate) fn values(self) -> [u64; DIRECTIVES.len()] {
        [self.max_age, self.max_bytes, self.max_messages, self.delete_after, self.max_unacked_age]
            .map(|value| value.map_or(0, NonZeroU64::get))
    }

    pub(crate) fn from_values(values: [u64; DIRECTIVES.len()]) -> Self {
        let [max_age, max_bytes, max_messages, delete_after, max_unacked_age] =
            values.map(NonZeroU64::new);
        Self { max_age, max_bytes, max_messages, delete_after, max_unacked_age }
    }
}

impl fmt::Display for RetentionRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.non_empty().is_none() {
            return f.write_str("none");
        }
        let present = DIRECTIVES.iter().zip(self.values()).filter(|(_, value)| *value > 0);
        for (at, ((name, units, _), value)) in present.enumerate() {
            write!(f, "{}{name}=", if at == 0 { "" } else { ", " })?;
            units.write(value, f)?;
        }
        Ok(())
    }
}

fn invalid(detail: impl Into<String>) -> Invalid {
    Invalid::new(code::INVALID_RETENTION_RULE, detail)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_rule_is_displayed_in_canonical_form() {
        let rule = RetentionRule::parse("Max-Bytes = 1024MiB,max-age=168h").unwrap();
        assert_eq!(rule.to_string(), "max-age=7d, max-bytes=1GiB");
        assert_eq!(RetentionRule::parse("None").unwrap().to_string(), "none");
    }

    #[test]
    fn ambiguous_or_malformed_rules_are_refused() {
        let rules = "|max-age|max-age=7|max-age=0s|max-age=1M|max-age=-1d|max-age=1.5d|age=1d|\
            max-bytes=1GB|max-age=1d,|max-age=1d;max-bytes=1|max-age=1d,max-age=2d|none,max-age=1d|\
            max-age=999999999999999d|max-unacked-age=1d|max-age=7d,max-unacked-age=7d";
        for rule in rules.split('|') {
            assert!(RetentionRule::parse(rule).is_err(), "{rule}");
        }
    }

    #[test]
    fn the_refusal_of_a_duration_spells_out_the_units() {
        for rule in ["max-age=12M", "delete-after=1y", "max-unacked-age=2w"] {
            let detail = RetentionRule::parse(rule).unwrap_err().detail;
            assert!(detail.contains("m for minutes") && detail.contains("d for days"), "{detail}");
        }
    }

    proptest! {
        #[test]
        fn a_rule_round_trips_through_its_text(
            mut values in prop::array::uniform5(prop_oneof![Just(0), Just(86_400_000), 0_u64..]),
        ) {
            values[2] |= 1;
            let rule = RetentionRule::from_values(values);
            prop_assert_eq!(RetentionRule::parse(&rule.to_string()), Ok(rule));
        }
    }
}
