//! Reuses the header map of an answered request for the next response of the same thread.
//!
//! hyper parses a request into the map of the connection's previous response. So the maps go round,
//! and a response neither allocates one nor has to grow it to the size of its client's requests.

use std::cell::Cell;

use http::HeaderMap;

/// The largest map that is reused, in headers. An idle connection keeps one.
const CAPACITY_MAX: usize = 24;

thread_local! {
    static SPARE: Cell<Option<HeaderMap>> = const { Cell::new(None) };
}

/// Keeps the memory of `headers` for [`take`].
pub(crate) fn give(mut headers: HeaderMap) {
    if headers.capacity() <= CAPACITY_MAX && headers.len() <= CAPACITY_MAX {
        headers.clear();
        SPARE.set(Some(headers));
    }
}

/// An empty map.
pub(crate) fn take() -> HeaderMap {
    SPARE.take().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use http::header::COOKIE;

    use super::*;

    fn cookies(count: usize) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for value in 0..count {
            headers.append(COOKIE, value.into());
        }
        headers
    }

    #[test]
    fn a_reused_map_has_no_header_of_its_request() {
        give(cookies(2));
        let reused = take();
        assert!(reused.capacity() > 0);
        assert_eq!(reused, HeaderMap::new());
    }

    #[test]
    fn a_large_map_is_not_reused() {
        for large in [HeaderMap::with_capacity(CAPACITY_MAX + 1), cookies(CAPACITY_MAX + 1)] {
            give(large);
            assert_eq!(take().capacity(), 0);
        }
    }
}
