//! Both probes against stores with defects and transient errors.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::OnceLock;
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use headwater_store_client::ErrorKind::{Refused, Transient, Unsupported};
use headwater_store_client::{
    MemoryStore, ObjectStore, Result, probe, probe_recovery_reads, probe_requests,
};
use parking_lot::Mutex;

use crate::faulty::{Answer, Faulty, Request, fail, side_by_side};
use crate::mock::{Mock, failure};

const LARGE: usize = 100_000;
const EXISTS: Result<Option<Bytes>> = Ok(Some(Bytes::new()));

type Probe = fn(&dyn ObjectStore) -> Result<()>;
const QUICK: Probe = |store| probe(store, 1, 0);
const RACES: Probe = |store| probe(store, 1, 20);
const REQUESTS: Probe = |store| probe_requests(store, 1, LARGE);

type Create = fn(&Request<'_>, &MemoryStore) -> Option<Bytes>;
const ATOMIC: Create = |request, store| {
    static LOCK: Mutex<()> = Mutex::new(());
    let _locked = LOCK.lock();
    let old = store.objects().get(request.key).cloned();
    old.or_else(|| request.write(store))
};
const IGNORES: Create = |request, store| request.write(store).and(None);
const REPLACES: Create = |request, store| request.write(store);
const HAS_NO_LOCK: Create = |request, store| {
    let old = store.objects().get(request.key).cloned();
    old.or_else(|| {
        thread::sleep(Duration::from_millis(20));
        IGNORES(request, store)
    })
};

/// A fault loses the request, loses the response of a create, or reports a conflict.
fn unreliable(create: Create, error_percent: u64) -> Faulty {
    Faulty::new(move |request, store| {
        let random = BuildHasherDefault::<DefaultHasher>::new().hash_one(request.number) % 100;
        let is_create = request.name == "create";
        match random % 3 {
            _ if random >= error_percent => is_create.then(|| Ok(create(request, store))),
            1 if is_create => {
                create(request, store);
                Some(fail(Transient, "lost"))
            }
            2 if is_create => Some(EXISTS),
            _ => Some(fail(Transient, "lost")),
        }
    })
}

#[track_caller]
fn assert_passes(probe: Probe, faulty: &Faulty) {
    assert_eq!(probe(faulty), Ok(()));
    assert!(faulty.store.objects().is_empty());
}

#[test]
fn an_atomic_store_passes() {
    side_by_side([(QUICK, 4), (RACES, 4 + 20 * 8 * 4), (REQUESTS, 19)], |(probe, requests)| {
        let faulty = Faulty::new(|_, _| None);
        assert_passes(probe, &faulty);
        assert_eq!(faulty.requests.into_inner(), requests);
        assert_passes(probe, &unreliable(ATOMIC, 30));
    });
}

#[test]
fn a_store_that_does_not_fence_is_unsupported() {
    // With errors, chance decides which of the checks fails first.
    let defects = [
        (QUICK, IGNORES, 0, "existing key"),
        (QUICK, REPLACES, 0, "replaced"),
        (RACES, IGNORES, 30, "no atomic put-if-absent"),
        (RACES, REPLACES, 30, "no atomic put-if-absent"),
        (RACES, HAS_NO_LOCK, 0, "concurrent"),
        (RACES, HAS_NO_LOCK, 30, "no atomic put-if-absent"),
    ];
    side_by_side(defects, |(probe, create, error_percent, reason)| {
        let faulty = unreliable(create, error_percent);
        let error = probe(&faulty).unwrap_err();
        assert!(error.kind == Unsupported && error.message.contains(reason), "{error}");
        assert!(faulty.store.objects().is_empty());
    });
}

#[test]
fn a_store_that_only_reports_conflicts_does_not_pass() {
    let faulty = Faulty::new(|request, _| (request.name == "create").then_some(EXISTS));
    assert_eq!(RACES(&faulty).unwrap_err().kind, Transient);
}

#[test]
fn a_store_that_allows_one_write_a_second_to_a_key_passes() {
    side_by_side([QUICK, RACES, REQUESTS], |probe| {
        let written = Mutex::new(HashMap::<String, Instant>::new());
        let faulty = Faulty::new(move |request, _| {
            let mut written = written.lock();
            if ["create", "put", "delete"].contains(&request.name) {
                if written.get(request.key).is_some_and(|at| at.elapsed().as_secs() < 1) {
                    return Some(fail(Transient, "429"));
                }
                written.insert(request.key.into(), Instant::now());
            }
            None
        });
        assert_passes(probe, &faulty);
    });
}

#[test]
fn races_end_early_on_a_store_that_delays_the_loser() {
    let faulty = Faulty::new(|request, store| {
        let old = (request.name == "create").then(|| ATOMIC(request, store))?;
        thread::sleep(Duration::from_secs(old.is_some().into()));
        Some(Ok(old))
    });
    assert_passes(RACES, &faulty);
    assert_eq!(faulty.requests.into_inner(), 4 + 32 * 4);
}

#[test]
fn one_refusal_of_each_request_and_one_wrong_download_pass() {
    let faults: [fn(&str) -> Answer; 4] = [
        |_| Some(fail(Refused, "NoSuchBucket")),
        |_| Some(fail(Unsupported, "NotImplemented")),
        |name| ["get", "range"].contains(&name).then(|| Ok(Some("damaged".into()))),
        |name| ["get", "range"].contains(&name).then_some(Ok(None)),
    ];
    side_by_side(faults, |fault| {
        side_by_side([QUICK, RACES, REQUESTS], |probe| {
            let seen = Mutex::new(HashSet::new());
            let faulty = Faulty::new(move |request, _| {
                let is_first = seen.lock().insert((request.name, request.key.to_owned()));
                fault(request.name).filter(|_| is_first)
            });
            assert_passes(probe, &faulty);
        });
    });
}

#[test]
fn a_maintenance_page_for_three_seconds_passes() {
    side_by_side([QUICK, RACES, REQUESTS], |probe| {
        let start = OnceLock::new();
        let faulty = Faulty::new(move |request, _| {
            (start.get_or_init(Instant::now).elapsed().as_secs() < 3).then(|| match request.name {
                "create" => fail(Unsupported, "405"),
                "get" => Ok(Some("page".into())),
                _ => fail(Transient, "405"),
            })
        });
        assert_passes(probe, &faulty);
    });
}

#[test]
fn a_store_that_queues_a_listing_for_minutes_passes() {
    side_by_side([REQUESTS, |store| probe_recovery_reads(store, 1)], |probe| {
        let faulty = Faulty::new(|_, _| None);
        *faulty.listing_wait.lock() = Duration::from_mins(2);
        assert_passes(probe, &faulty);
    });
}

#[test]
fn lasting_errors_end_the_probes() {
    let responses = [
        (failure(403, "AccessDenied"), Refused),
        (failure(501, "NotImplemented"), Unsupported),
        (failure(503, "SlowDown"), Transient),
        (String::new(), Transient),
    ];
    side_by_side(responses, |(response, kind)| {
        let store = Mock::always(response).s3();
        side_by_side([RACES, REQUESTS], |probe| assert_eq!(probe(&*store).unwrap_err().kind, kind));
    });
}

#[test]
fn the_request_probe_reports_each_kind_of_request_that_is_refused() {
    side_by_side(["put", "create", "get", "range", "list", "delete"], |name| {
        let faulty = Faulty::new(move |it, _| (it.name == name).then(|| fail(Refused, name)));
        assert_eq!(REQUESTS(&faulty), fail(Refused, name));
        assert_eq!(faulty.store.objects().is_empty(), name != "delete");
    });
}

#[test]
fn only_the_request_probe_passes_without_conditional_writes() {
    let faulty = Faulty::new(|it, _| (it.name == "create").then(|| fail(Unsupported, "501")));
    assert_passes(REQUESTS, &faulty);
    assert_eq!(QUICK(&faulty), fail(Unsupported, "501"));
}

#[test]
fn the_request_probe_refuses_a_store_that_resets_only_large_requests() {
    let put = Faulty::new(|it, _| (it.len == LARGE).then(|| fail(Transient, "reset")));
    let get = Faulty::new(|it, store| {
        let is_large = store.objects().get(it.key).is_some_and(|body| body.len() == LARGE);
        (it.name == "get" && is_large).then(|| fail(Transient, "reset"))
    });
    side_by_side([(put, "PUT of 100000 bytes"), (get, "GET of 100000 bytes")], |(faulty, name)| {
        let error = REQUESTS(&faulty).unwrap_err();
        assert!(error.kind == Refused && error.message.contains(name), "{error}");
        assert!(faulty.store.objects().is_empty());
    });
}

#[test]
fn only_the_probe_of_recovery_refuses_a_store_that_fails_one_form_of_read() {
    type Fails = fn(&Request<'_>, &MemoryStore) -> bool;
    let forms: [(Fails, &str); 4] = [
        (|it, store| it.range.is_some() && !store.objects().contains_key(it.key), "ranged GETs"),
        (|it, _| it.range.as_ref().is_some_and(|it| it.start == 0 && it.end == 17), "ranged GETs"),
        (|it, _| it.range.as_ref().is_some_and(|it| it.start == 0 && it.end > 17), "ranged GETs"),
        (|it, _| it.name == "list" && it.key != "probe/", "a listing"),
    ];
    side_by_side(forms, |(fails, reason)| {
        let faulty = Faulty::new(move |it, store| fails(it, store).then(|| fail(Transient, "odd")));
        REQUESTS(&faulty).unwrap();
        let error = probe_recovery_reads(&faulty, 1).unwrap_err();
        assert!(error.kind == Refused && error.message.starts_with(reason), "{error}");
    });
}

#[test]
fn the_request_probe_refuses_a_caching_proxy() {
    side_by_side([(true, "missing"), (false, "old content")], |(caches_absence, reason)| {
        let cache = Mutex::new(HashMap::new());
        let faulty = Faulty::new(move |it, store| {
            let body = store.objects().get(it.key).cloned();
            (it.name == "get" && (caches_absence || body.is_some()))
                .then(|| Ok(cache.lock().entry(it.key.to_owned()).or_insert(body).clone()))
        });
        let error = REQUESTS(&faulty).unwrap_err();
        assert!(error.kind == Refused && error.message.contains(reason), "{error}");
    });
}
