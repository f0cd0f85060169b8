//! Says in words what a retention rule does, so that a wrong unit shows.

use std::num::NonZeroU64;
use std::time::Duration;

use headwater_core::retention_rule::RetentionRule;

use crate::output::screen::say;
use crate::units::{DurationArg, SizeArg};

/// Completes "the rule …". `None` if `rule` keeps everything, or is malformed.
pub(crate) fn effects(rule: &str) -> Option<String> {
    let rule = RetentionRule::parse(rule).ok()?.non_empty()?;
    let time = |value: NonZeroU64| DurationArg(Duration::from_millis(value.get())).in_words();
    let size = |value: NonZeroU64| {
        let text = SizeArg(value.get()).to_string();
        if text.ends_with('B') { text } else { text + " bytes" }
    };
    let effects = [
        rule.max_age.map(|age| format!("discards messages older than {}", time(age))),
        rule.max_bytes.map(|bytes| format!("keeps only the last {}", size(bytes))),
        rule.max_messages.map(|count| format!("keeps only the last {count} messages")),
        rule.delete_after.map(|age| format!("deletes a stream {} after its last write", time(age))),
        rule.max_unacked_age.map(|age| format!("waits up to {} for subscriptions", time(age))),
        rule.default_wait()
            .map(|age| format!("waits up to {} for subscriptions at that size", time(age))),
    ];
    Some(effects.into_iter().flatten().collect::<Vec<_>>().join(", and "))
}

/// Prints the effects of a rule that a command has set.
pub(crate) fn report(rule: Option<&str>) {
    if let Some(effects) = rule.and_then(effects) {
        say(format_args!("the retention rule {effects}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_effects_of_a_rule_have_their_units_spelled_out() {
        for (rule, expected) in [
            ("max-age=12m", "discards messages older than 12 minutes"),
            ("delete-after=24h", "deletes a stream 1 day after its last write"),
            (
                "max-bytes=12",
                "keeps only the last 12 bytes, and waits up to 1 hour for subscriptions at that \
                 size",
            ),
            (
                "max-bytes=1GiB, max-unacked-age=1500ms",
                "keeps only the last 1GiB, and waits up to 1500 milliseconds for subscriptions",
            ),
        ] {
            assert_eq!(effects(rule).as_deref(), Some(expected));
        }
        assert_eq!([effects("none"), effects("max-age=12M")], [None, None]);
    }
}
