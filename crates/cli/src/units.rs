//! Parses and formats sizes and durations: `64MiB`, `30s`. Units are case-sensitive.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use headwater_server::units::{COUNTS, DURATIONS, SIZE_EXPECTED, SIZES};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// A number of bytes: `64MiB`, `512KiB`, `4096`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SizeArg(pub(crate) u64);

/// A length of time: `500ms`, `30s`, `5m`, `1h`, `7d`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DurationArg(pub(crate) Duration);

/// A stream's time to live in seconds. Parsed from a [`DurationArg`] of whole seconds, or from a
/// bare number of seconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Ttl(pub(crate) u64);

const SPAN_EXPECTED: &str = "expected a whole number of days (d), hours (h), minutes (m), \
    seconds (s) or milliseconds (ms), like 30s";
const TTL_EXPECTED: &str = "expected whole seconds, like 3600, or a number of days (d), \
    hours (h), minutes (m) or seconds (s), like 1h";

impl FromStr for SizeArg {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        SIZES.parse(text).map(Self).ok_or(SIZE_EXPECTED)
    }
}

impl fmt::Display for SizeArg {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        SIZES.write(self.0, f)
    }
}

impl FromStr for DurationArg {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let milliseconds = DURATIONS.parse(text).ok_or(SPAN_EXPECTED)?;
        Ok(Self(Duration::from_millis(milliseconds)))
    }
}

impl fmt::Display for DurationArg {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Parsed values and defaults fit into 64 bits.
        let milliseconds = u64::try_from(self.0.as_millis()).unwrap_or(u64::MAX);
        DURATIONS.write(milliseconds, f)
    }
}

impl DurationArg {
    pub(crate) fn millis(self) -> u64 {
        u64::try_from(self.0.as_millis()).unwrap_or(u64::MAX)
    }

    /// With its unit spelled out, since `12m` can be mistaken for months.
    pub(crate) fn in_words(self) -> String {
        let text = self.to_string();
        let number = text.trim_end_matches(char::is_alphabetic);
        let unit = match &text[number.len()..] {
            "d" => "day",
            "h" => "hour",
            "m" => "minute",
            "s" => "second",
            _ => "millisecond",
        };
        format!("{number} {unit}{}", if number == "1" { "" } else { "s" })
    }
}

/// Whether `time` is in the form of RFC 3339, and not in the future.
pub(crate) fn has_passed(time: &str) -> bool {
    OffsetDateTime::parse(time, &Rfc3339).is_ok_and(|time| time <= OffsetDateTime::now_utc())
}

impl FromStr for Ttl {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if let Some(seconds) = COUNTS.parse(text) {
            return Ok(Self(seconds));
        }
        match DURATIONS.parse(text) {
            Some(milliseconds) if milliseconds % 1_000 == 0 => Ok(Self(milliseconds / 1_000)),
            _ => Err(TTL_EXPECTED),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_bytes_or_binary_units() {
        for (text, bytes) in [
            ("0", 0),
            ("4096", 4096),
            ("64KiB", 64 << 10),
            ("32MiB", 32 << 20),
            ("2GiB", 2 << 30),
            ("1TiB", 1 << 40),
            ("18446744073709551615", u64::MAX),
        ] {
            assert_eq!(text.parse(), Ok(SizeArg(bytes)), "{text}");
        }
    }

    #[test]
    fn malformed_sizes_are_refused() {
        for text in [
            "",
            "MiB",
            "-1",
            "+1",
            "1.5MiB",
            "1 MiB",
            "64MB",
            "64mib",
            "64M",
            "1KiBx",
            "18446744073709551616",
            "16777216TiB",
        ] {
            assert_eq!(text.parse::<SizeArg>(), Err(SIZE_EXPECTED), "{text:?}");
        }
    }

    #[test]
    fn durations_need_a_unit() {
        for (text, milliseconds) in [
            ("0s", 0),
            ("500ms", 500),
            ("30s", 30_000),
            ("5m", 300_000),
            ("1h", 3_600_000),
            ("7d", 604_800_000),
        ] {
            let expected = DurationArg(Duration::from_millis(milliseconds));
            assert_eq!(text.parse(), Ok(expected), "{text}");
        }
        for text in ["", "30", "s", "-1s", "+1s", "1.5s", "1 s", "1min", "1H", "99999999999999999d"]
        {
            assert_eq!(text.parse::<DurationArg>(), Err(SPAN_EXPECTED), "{text:?}");
        }
    }

    #[test]
    fn a_ttl_is_whole_seconds() {
        for (text, seconds) in [("0", 0), ("3600", 3600), ("1h", 3600), ("2000ms", 2), ("90s", 90)]
        {
            assert_eq!(text.parse(), Ok(Ttl(seconds)), "{text}");
        }
        for text in ["", "1500ms", "-1", "+60", "60.5", "abc"] {
            assert_eq!(text.parse::<Ttl>(), Err(TTL_EXPECTED), "{text:?}");
        }
    }

    #[test]
    fn sizes_and_durations_round_trip() {
        for text in ["0", "1", "1023", "64KiB", "1025KiB", "32MiB", "3GiB"] {
            assert_eq!(text.parse::<SizeArg>().unwrap().to_string(), text);
        }
        for text in ["0ms", "1500ms", "90s", "30s", "5m", "1h", "7d"] {
            assert_eq!(text.parse::<DurationArg>().unwrap().to_string(), text);
        }
    }
}
