//! The lifetime of a stream, as requested at its creation (`protocol.md` §14).

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use derive_more::Display;
use serde::{Deserialize, Serialize};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::ids::WallTime;
use crate::invalid::{Invalid, code, shown};

/// The maximum time to live in seconds: 2^53−1, about 285 million years. In milliseconds, and added
/// to any time of the server, it still fits into 64 bits.
pub const TTL_SECONDS_MAX: u64 = (1 << 53) - 1;

/// The maximum length of `Stream-Expires-At`, in bytes.
pub const EXPIRES_AT_BYTES_MAX: usize = 64;

/// When a stream expires. A stream without a lifetime never does.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Lifetime {
    /// The stream expires this long after the last read or write.
    Ttl(Ttl),
    /// The stream expires at this time.
    ExpiresAt(ExpiresAt),
}

/// A sliding window in whole seconds (`Stream-TTL`). Zero is valid. It is displayed as in the
/// header.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Display)]
pub struct Ttl(u64);

impl Ttl {
    /// A window of `seconds`. `None` if it is greater than [`TTL_SECONDS_MAX`].
    pub fn from_seconds(seconds: u64) -> Option<Self> {
        (seconds <= TTL_SECONDS_MAX).then_some(Self(seconds))
    }

    /// Parses the header: `^(0|[1-9][0-9]*)$`. A value greater than [`TTL_SECONDS_MAX`] is refused,
    /// not reduced, so answers always contain the requested value.
    pub fn parse(text: &str) -> Result<Self, Invalid> {
        let digits = text.bytes().all(|b| b.is_ascii_digit());
        let padded = text.len() > 1 && text.starts_with('0');
        if text.is_empty() || !digits || padded {
            let detail = format!(
                "Stream-TTL must be a whole number of seconds without sign and leading zeros, got \
                 {}",
                shown(text)
            );
            return Err(Invalid::new(code::INVALID_LIFETIME, detail));
        }
        text.parse().ok().and_then(Self::from_seconds).ok_or_else(|| {
            let detail = format!(
                "Stream-TTL must be at most {TTL_SECONDS_MAX} seconds, got {}; omit it for a \
                 stream that never expires",
                shown(text)
            );
            Invalid::new(code::INVALID_LIFETIME, detail)
        })
    }

    /// The window in seconds.
    pub fn seconds(self) -> u64 {
        self.0
    }

    /// The window in milliseconds.
    pub fn millis(self) -> u64 {
        self.0 * 1_000
    }
}

/// A time of the wall clock (`Stream-Expires-At`). Two values are equal if they are the same
/// millisecond, in any notation. Cloning copies only a pointer.
#[derive(Debug, Clone)]
pub struct ExpiresAt {
    at: WallTime,
    text: Arc<str>,
}

impl ExpiresAt {
    /// Parses an RFC 3339 date and time strictly, but accepts `t` and `z` in lower case. Fractions
    /// of a millisecond are rounded up, so a stream never expires early. Times before 1970 count as
    /// 1970.
    pub fn parse(text: &str) -> Result<Self, Invalid> {
        let at = (text.len() <= EXPIRES_AT_BYTES_MAX).then(|| parse_rfc3339(text)).flatten();
        at.map(|at| Self { at, text: text.into() }).ok_or_else(|| {
            let detail = format!(
                "Stream-Expires-At must be an RFC 3339 time like 2031-12-31T23:59:59Z, got {}",
                shown(text)
            );
            Invalid::new(code::INVALID_LIFETIME, detail)
        })
    }

    /// The time in milliseconds of the wall clock, not of node time.
    pub fn at(&self) -> WallTime {
        self.at
    }

    /// The text, exactly as sent.
    pub fn as_str(&self) -> &str {
        &self.text
    }
}

impl PartialEq for ExpiresAt {
    fn eq(&self, other: &Self) -> bool {
        self.at == other.at
    }
}

impl Eq for ExpiresAt {}

impl Hash for ExpiresAt {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.at.hash(state);
    }
}

/// Parses `YYYY-MM-DDTHH:MM:SS[.digits](Z|±HH:MM)` (RFC 3339).
pub fn parse_rfc3339(text: &str) -> Option<WallTime> {
    const NANOS_PER_MILLI: u128 = 1_000_000;
    // `time` takes any separator, and a leap second only at the end of a month. Here the separator
    // is `T`, and a leap second in any minute counts as the second before it.
    text.get(10..11).filter(|separator| separator.eq_ignore_ascii_case("T"))?;
    let (minute, rest) = text.split_at_checked("YYYY-MM-DDTHH:MM".len())?;
    let leap = rest.strip_prefix(":60").map(|rest| format!("{minute}:59{rest}"));
    let time = OffsetDateTime::parse(leap.as_deref().unwrap_or(text), &Rfc3339).ok()?;
    let nanos = u128::try_from(time.unix_timestamp_nanos()).unwrap_or(0);
    u64::try_from(nanos.div_ceil(NANOS_PER_MILLI)).ok().map(WallTime)
}

/// A time in RFC 3339 format, in UTC and with milliseconds. The latest is the end of the year 9999.
pub fn rfc3339(at: WallTime) -> String {
    let time = time::UtcDateTime::from_unix_timestamp_nanos(i128::from(at.0) * 1_000_000);
    let time = time.unwrap_or(time::UtcDateTime::MAX);
    let (hour, minute, second, ms) = time.as_hms_milli();
    format!("{}T{hour:02}:{minute:02}:{second:02}.{ms:03}Z", time.date())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_ttl_is_a_plain_whole_number() {
        for (text, seconds) in [("0", 0), ("60", 60), ("9007199254740991", TTL_SECONDS_MAX)] {
            let ttl = Ttl::parse(text).expect(text);
            assert_eq!((ttl.seconds(), ttl.to_string().as_str()), (seconds, text));
        }
        for bad in ["", "abc", "-1", "00060", "00", "+60", "60.5", "1e3", " 60", "60 ", "٣"] {
            assert_eq!(Ttl::parse(bad).expect_err(bad).code, code::INVALID_LIFETIME);
        }
        for huge in ["9007199254740992", "99999999999999999999999"] {
            assert!(Ttl::parse(huge).expect_err(huge).detail.contains("at most"));
        }
    }

    #[test]
    fn the_longest_ttl_never_overflows_a_deadline() {
        let window = Ttl::from_seconds(TTL_SECONDS_MAX).unwrap().millis();
        let far_future = 1 << 60;
        assert!(window.checked_add(window / 8).and_then(|ms| ms.checked_add(far_future)).is_some());
    }

    #[test]
    fn expiry_times_are_compared_as_instants_and_shown_as_sent() {
        let at = |text| ExpiresAt::parse(text).expect(text);
        let noon = at("2030-01-01T12:00:00Z");
        assert_eq!(noon.at(), WallTime(1_893_499_200_000));
        for same in [
            "2030-01-01T12:00:00.000Z",
            "2030-01-01t12:00:00z",
            "2030-01-01T12:00:00+00:00",
            "2030-01-01T12:00:00-00:00",
            "2030-01-01T14:30:00+02:30",
            "2029-12-31T18:00:00.0000000000000-18:00",
        ] {
            assert_eq!(at(same), noon, "{same}");
            assert_eq!(at(same).as_str(), same);
        }
        assert_ne!(at("2030-01-01T12:00:00.001Z"), noon);
    }

    #[test]
    fn fractions_of_a_millisecond_round_the_expiry_time_up() {
        let at = |text| ExpiresAt::parse(text).expect(text).at().0;
        assert_eq!(at("1970-01-01T00:00:00.000000001Z"), 1);
        assert_eq!(at("1970-01-01T00:00:00.001Z"), 1);
        assert_eq!(at("1970-01-01T00:00:00.0010001Z"), 2);
    }

    #[test]
    fn the_earliest_and_latest_dates_are_accepted() {
        assert_eq!(ExpiresAt::parse("1969-12-31T23:59:59Z").unwrap().at(), WallTime(0));
        assert_eq!(ExpiresAt::parse("0000-01-01T00:00:00Z").unwrap().at(), WallTime(0));
        let last = ExpiresAt::parse("9999-12-31T23:59:59Z").unwrap();
        assert_eq!(last.at(), WallTime(253_402_300_799_000));
        let later = ExpiresAt::parse("9999-12-31T23:59:59-23:59").unwrap();
        assert_eq!(later.at(), WallTime(253_402_300_799_000 + 86_340_000));
        assert!(ExpiresAt::parse("2028-02-29T23:59:60Z").is_ok(), "a leap second");
    }

    #[test]
    fn a_leap_second_in_any_minute_counts_as_the_second_before_it() {
        for leap in ["2016-12-31T23:59:60Z", "2030-01-15T12:00:60.25+02:00"] {
            let before = ExpiresAt::parse(&leap.replace(":60", ":59")).unwrap();
            assert_eq!(ExpiresAt::parse(leap).expect(leap), before);
        }
    }

    #[test]
    fn an_expiry_time_that_is_not_rfc_3339_is_refused() {
        for bad in [
            "",
            "not-a-timestamp",
            "2030-01-01",
            "2030-01-01T12:00:00",
            "2030-01-01T12:00Z",
            "2030-01-01 12:00:00Z",
            "2030-01-01_12:00:00Z",
            "20300101T120000Z",
            "2030-01-01T12:00:00.Z",
            "2030-01-01T12:00:00,5Z",
            "2030-01-01T12:00:00+0000",
            "2030-01-01T12:00:00+00",
            "2030-01-01T12:00:00+24:00",
            "2030-01-01T12:00:00+00:60",
            "2030-01-01T12:00:00Z[UTC]",
            "2030-01-01T12:00:00Z ",
            " 2030-01-01T12:00:00Z",
            "2030-13-01T12:00:00Z",
            "2030-02-29T12:00:00Z",
            "2030-01-01T24:00:00Z",
            "2030-01-01T12:60:00Z",
            "2030-01-01T12:00:61Z",
            "+002030-01-01T12:00:00Z",
            "-0001-01-01T12:00:00Z",
            "1893499200",
            "2030-01-01T12:00:00é",
            &format!("2030-01-01T12:00:00.{}Z", "0".repeat(64)),
        ] {
            assert_eq!(ExpiresAt::parse(bad).expect_err(bad).code, code::INVALID_LIFETIME);
        }
    }

    proptest! {
        #[test]
        fn parsing_arbitrary_text_never_panics(text in ".{0,70}", tail in "[0-9TtZz:.+-]{0,12}") {
            ExpiresAt::parse(&text).ok();
            ExpiresAt::parse(&format!("2030-01-01T12:00:00{tail}")).ok();
            Ttl::parse(&text).ok();
        }
    }
}
