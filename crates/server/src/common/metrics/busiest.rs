//! The busiest streams and buckets of the last minute, for `/-/top`.
//!
//! Each worker counts in slices of ten seconds, with a limited number of streams in each. It uses
//! the Misra-Gries algorithm: when the table is full, each stream loses one request of its credit,
//! and streams without credit are removed. A stream with a large share of the requests always
//! stays.
//!
//! The first requests of a slice are all counted, and so are those that transfer much data. The
//! others are sampled, and each sample counts for several requests. This keeps the cost low on a
//! busy server.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::time::Duration;

use headwater_core::access::hide_tokens;
use headwater_core::ids::BucketId;
use headwater_core::wire::path::with_plain_slashes;
use headwater_core::wire::query::BusyBy;
use parking_lot::Mutex;

/// The length of a slice, and the number of slices in a result, including the current one.
const SLICE: Duration = Duration::from_secs(10);
const SLICES: usize = 7;

/// The time span of a result.
pub(crate) const SPAN: Duration = SLICE.saturating_mul(6);

/// The most streams in a slice of a worker.
const STREAMS_MAX: usize = 1024;

/// The number of requests in a slice that are all counted.
const EXACT_REQUESTS: u64 = 256;

/// Of later requests, one in this many is counted.
const SAMPLE_EVERY: u64 = 16;

/// A request that transferred this many bytes is always counted.
const LARGE_BYTES: u64 = 64 << 10;

/// The path prefix of streams on the base surface.
const BASE: &str = "/v1/stream/";

/// Longer paths are counted by their first bytes.
const PATH_BYTES_MAX: usize = 256;

/// The requests for a stream, and their data.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Traffic {
    pub(crate) requests: u64,
    /// Bytes of request bodies.
    pub(crate) received: u64,
    /// Bytes of response bodies, if their length was known.
    pub(crate) sent: u64,
}

impl Traffic {
    fn add(&mut self, other: Self) {
        self.requests = self.requests.saturating_add(other.requests);
        self.received = self.received.saturating_add(other.received);
        self.sent = self.sent.saturating_add(other.sent);
    }

    fn times(self, count: u64) -> Self {
        Self {
            requests: self.requests.saturating_mul(count),
            received: self.received.saturating_mul(count),
            sent: self.sent.saturating_mul(count),
        }
    }
}

/// The counts of one worker.
#[derive(Debug, Default)]
pub(crate) struct Busiest {
    requests: Mutex<Counts>,
    /// The streams of requests on many. They are apart, since their bucket has the whole request.
    parts: Mutex<Counts>,
}

#[derive(Debug, Default)]
struct Counts {
    /// Requests since the newest slice began, without those that transferred much data.
    requests: u64,
    slices: [Slice; SLICES],
}

#[derive(Debug, Default)]
struct Slice {
    /// The number of the slice since the start of the process.
    no: u64,
    streams: HashMap<Box<str>, TargetCounts>,
}

#[derive(Debug, Default)]
struct TargetCounts {
    load: Traffic,
    credit: u64,
}

impl Busiest {
    /// Counts a request. `path` and `since`, which returns the time since the start of the process,
    /// are called only if it is sampled.
    pub(crate) fn count<P: AsRef<str>>(
        &self,
        path: impl FnOnce() -> P,
        load: Traffic,
        since: impl FnOnce() -> Duration,
    ) {
        self.requests.lock().count(path, load, since);
    }

    /// Like [`Self::count`], for one stream of a request on many.
    pub(crate) fn count_part<P: AsRef<str>>(
        &self,
        path: impl FnOnce() -> P,
        load: Traffic,
        since: impl FnOnce() -> Duration,
    ) {
        self.parts.lock().count(path, load, since);
    }

    /// Drops the slices that are too old, whose names may be those of deleted streams.
    pub(crate) fn expire(&self, since: Duration) {
        let now = slice_no(since);
        for mut counts in [&self.requests, &self.parts].map(Mutex::lock) {
            let old = counts.slices.iter_mut().filter(|slice| slice.no + SLICES as u64 <= now);
            old.for_each(|slice| slice.streams.clear());
        }
    }

    /// Adds the requests of the last minute to `streams`.
    pub(crate) fn add_to(&self, streams: &mut HashMap<Box<str>, Traffic>, since: Duration) {
        self.requests.lock().add_to(streams, since);
    }

    /// Like [`Self::add_to`], for what [`Self::count_part`] has counted.
    pub(crate) fn add_parts_to(&self, streams: &mut HashMap<Box<str>, Traffic>, since: Duration) {
        self.parts.lock().add_to(streams, since);
    }
}

impl Counts {
    fn count<P: AsRef<str>>(
        &mut self,
        path: impl FnOnce() -> P,
        load: Traffic,
        since: impl FnOnce() -> Duration,
    ) {
        let weight = self.weight(load);
        if weight > 0 {
            self.add(path().as_ref(), load.times(weight), since());
        }
    }

    fn add_to(&self, streams: &mut HashMap<Box<str>, Traffic>, since: Duration) {
        let now = slice_no(since);
        for slice in self.slices.iter().filter(|slice| now - slice.no.min(now) < SLICES as u64) {
            for (stream, counted) in &slice.streams {
                match streams.get_mut(stream) {
                    Some(load) => load.add(counted.load),
                    None => drop(streams.insert(stream.clone(), counted.load)),
                }
            }
        }
    }

    /// The number of requests that this one counts for; 0 if it is not sampled.
    fn weight(&mut self, load: Traffic) -> u64 {
        if load.received.saturating_add(load.sent) >= LARGE_BYTES {
            return 1;
        }
        self.requests += 1;
        if self.requests <= EXACT_REQUESTS {
            return 1;
        }
        // Multiples of the golden ratio are evenly distributed, and never in step with a client
        // that uses its streams in turn.
        let spread = self.requests.wrapping_mul(0x9E37_79B9_7F4A_7C15);
        if spread < u64::MAX / SAMPLE_EVERY { SAMPLE_EVERY } else { 0 }
    }

    /// Kept apart from the code that every request runs.
    #[cold]
    fn add(&mut self, path: &str, load: Traffic, since: Duration) {
        let no = slice_no(since);
        let slice = &mut self.slices[usize::try_from(no % SLICES as u64).unwrap_or(0)];
        if slice.no != no {
            slice.no = no;
            slice.streams.clear();
            self.requests = 0;
        }
        let path = hide_tokens(path);
        let path = with_plain_slashes(&path);
        let Some(stream) = stream_of(&path) else { return };
        if let Some(counted) = slice.streams.get_mut(stream) {
            counted.load.add(load);
            counted.credit += 1;
            return;
        }
        if slice.streams.len() >= STREAMS_MAX {
            slice.streams.retain(|_, counted| {
                counted.credit -= 1;
                counted.credit > 0
            });
            return;
        }
        slice.streams.insert(stream.into(), TargetCounts { load, credit: 1 });
    }
}

fn slice_no(since: Duration) -> u64 {
    since.as_secs() / SLICE.as_secs()
}

/// The stream that a path refers to, as clients write it: `{bucket}/{stream}` or
/// `/v1/stream/{path}`. The bucket if the path refers to that or to many of its streams, otherwise
/// `None`. The bucket of the base surface is empty.
fn stream_of(path: &str) -> Option<&str> {
    if matches!(path, "/-/append" | "/-/read") {
        return Some("");
    }
    if path == "/" || path.starts_with("/-/") {
        let bucket = path.strip_prefix("/-/append/").or_else(|| path.strip_prefix("/-/read/"))?;
        return BucketId::parse(bucket).is_ok().then_some(bucket);
    }
    let whole = if path.starts_with(BASE) {
        path.split("/~/").next().unwrap_or(path)
    } else {
        let path = path.strip_prefix("/ds").filter(|rest| rest.starts_with('/')).unwrap_or(path);
        let names = path.strip_prefix('/').unwrap_or(path);
        let second = names.match_indices('/').nth(1);
        let names = second.map_or(names, |(end, _)| &names[..end]);
        names.strip_suffix("/streams").unwrap_or(names)
    };
    // This may cut a percent escape, which is fine for a label.
    Some(&whole[..whole.floor_char_boundary(PATH_BYTES_MAX)])
}

/// The bucket of a counted stream. `None` on the base surface.
fn bucket_of(stream: &str) -> Option<&str> {
    if stream.is_empty() || stream.starts_with(BASE) { None } else { stream.split('/').next() }
}

fn of(by: BusyBy, load: Traffic) -> u64 {
    match by {
        BusyBy::Requests => load.requests,
        BusyBy::Received => load.received,
        BusyBy::Sent => load.sent,
    }
}

/// The busiest entries, with their counts.
pub(crate) type Top = Vec<(Box<str>, Traffic)>;

pub(crate) struct Tops {
    pub(crate) streams: Top,
    pub(crate) buckets: Top,
}

/// The `count` busiest of `streams`, and the `count` busiest buckets. `parts` count only for their
/// streams.
pub(crate) fn top(
    mut streams: HashMap<Box<str>, Traffic>,
    parts: HashMap<Box<str>, Traffic>,
    by: BusyBy,
    count: usize,
) -> Tops {
    let mut buckets = HashMap::<Box<str>, Traffic>::new();
    for (stream, load) in &streams {
        let bucket = bucket_of(stream).unwrap_or("/");
        buckets.entry(bucket.into()).or_default().add(*load);
    }
    for (stream, load) in parts {
        streams.entry(stream).or_default().add(load);
    }
    streams.retain(|stream, _| stream.contains('/'));
    let busiest = |loads: HashMap<Box<str>, Traffic>| {
        let mut loads: Vec<_> = loads.into_iter().collect();
        loads.sort_by(|(a, x), (b, y)| (Reverse(of(by, *x)), a).cmp(&(Reverse(of(by, *y)), b)));
        loads.truncate(count);
        loads
    };
    Tops { streams: busiest(streams), buckets: busiest(buckets) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: Traffic = Traffic { requests: 1, received: 10, sent: 0 };

    fn counted(busiest: &Busiest, since: u64) -> (Top, Top) {
        let mut streams = HashMap::new();
        busiest.add_to(&mut streams, Duration::from_secs(since));
        let Tops { streams, buckets } = top(streams, HashMap::new(), BusyBy::Requests, 2);
        (streams, buckets)
    }

    #[test]
    fn a_path_maps_to_its_stream_and_bucket() {
        for (path, stream, bucket) in [
            ("/demo/x", Some("demo/x"), Some("demo")),
            ("/demo/x/snapshot/4", Some("demo/x"), Some("demo")),
            ("/ds/demo/x/snapshot", Some("demo/x"), Some("demo")),
            ("/dsx/y", Some("dsx/y"), Some("dsx")),
            ("/demo", Some("demo"), Some("demo")),
            ("/demo/streams", Some("demo"), Some("demo")),
            ("/v1/stream/a/b/~/attrs", Some("/v1/stream/a/b"), None),
            ("/-/append", Some(""), None),
            ("/-/metrics", None, None),
            ("/", None, None),
        ] {
            assert_eq!(stream_of(path), stream, "{path}");
            assert_eq!(stream.and_then(bucket_of), bucket, "{path}");
        }
    }

    #[test]
    fn a_long_multibyte_path_is_truncated_to_the_limit() {
        for pad in 0..4 {
            let path = format!("/demo/{}{}", "x".repeat(pad), "🙂".repeat(10_000));
            assert!(stream_of(&path).unwrap().len() <= PATH_BYTES_MAX);
        }
    }

    #[test]
    fn the_busiest_stream_survives_eviction_and_expires_after_a_minute() {
        let busiest = Busiest::default();
        for other in 0..400 * STREAMS_MAX {
            busiest.count(|| format!("/many/{other}"), ONE, || Duration::from_secs(5));
            if other % 10 == 0 {
                busiest.count(|| "/one/busy", ONE, || Duration::from_secs(5));
            }
        }
        assert!(
            busiest.requests.lock().slices.iter().all(|slice| slice.streams.len() <= STREAMS_MAX)
        );
        let (streams, buckets) = counted(&busiest, 60);
        assert_eq!(&*streams[0].0, "one/busy");
        let Traffic { requests, received, sent } = streams[0].1;
        assert!((36_000..46_000).contains(&requests), "{requests} of 40,960");
        assert_eq!((received, sent), (10 * requests, 0));
        assert!(buckets.iter().any(|(bucket, _)| &**bucket == "one"));
        assert!(counted(&busiest, 70).0.is_empty());
    }

    #[test]
    fn round_robin_requests_are_sampled_evenly() {
        for count in [2, 8, 13, 16, 21, 34] {
            let busiest = Busiest::default();
            for request in 0..100_000 {
                busiest.count(|| format!("/demo/{}", request % count), ONE, || Duration::ZERO);
            }
            let mut streams = HashMap::new();
            busiest.add_to(&mut streams, Duration::ZERO);
            assert_eq!(streams.len(), count);
            let fair = 100_000 / count as u64;
            for (stream, load) in streams {
                let near = fair * 9 / 10..=fair * 11 / 10;
                assert!(near.contains(&load.requests), "{stream} of {count}: {load:?}, not {fair}");
            }
        }
    }

    #[test]
    fn a_large_body_is_counted_exactly_without_sampling() {
        let busiest = Busiest::default();
        let large = Traffic { requests: 1, received: LARGE_BYTES, sent: 0 };
        for _ in 0..10_000 {
            busiest.count(|| "/demo/small", ONE, || Duration::ZERO);
        }
        busiest.count(|| "/demo/large", large, || Duration::ZERO);
        let mut streams = HashMap::new();
        busiest.add_to(&mut streams, Duration::ZERO);
        assert_eq!(streams["demo/large"], large);
    }
}
