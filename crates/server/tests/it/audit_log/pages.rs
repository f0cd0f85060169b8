//! Pages of `GET /-/audit-log`.

use serde_json::Value;

use super::{page, records};
use crate::clock::{HOUR, START, manual_clock};
use crate::support::{Headwater, delete, get, put};

fn numbers(records: &[Value]) -> Vec<u64> {
    records.iter().map(|record| record["seq"].as_u64().unwrap()).collect()
}

/// The numbers of the records on all pages, and the last cursor.
fn walk(server: &Headwater, query: &str) -> (Vec<u64>, String) {
    let (mut all, mut after) = (Vec::new(), String::new());
    for _ in 0..100 {
        let page = page(server, &format!("{query}&after={after}"));
        all.extend(numbers(page["records"].as_array().unwrap()));
        page["next_cursor"].as_str().unwrap().clone_into(&mut after);
        if page["has_more"] == false {
            return (all, after);
        }
    }
    panic!("the pages do not end");
}

#[test]
fn pages_have_changes_and_refusals_in_their_order_and_the_last_cursor_continues() {
    let server = Headwater::start();
    for round in 0..3 {
        server.create_all((0..100).map(|no| put(format!("/bucket-{round}-{no}"))));
        server.send(delete("/demo/none")).expect(404);
        server.send(put("/demo")).expect(409);
    }
    let all: Vec<u64> = (1..=307).collect();
    for limit in [7, 102, 1000] {
        assert_eq!(walk(&server, &format!("limit={limit}")).0, all);
        let newest_first = walk(&server, &format!("limit={limit}&order=newest")).0;
        assert!(newest_first.iter().eq(all.iter().rev()), "{newest_first:?}");
    }
    let (of_bucket, after) = walk(&server, "bucket=demo&limit=2");
    assert_eq!(of_bucket, [1, 102, 103, 204, 205, 306, 307]);
    server.send(delete("/demo")).expect(204);
    assert_eq!(numbers(&records(&server, &format!("bucket=demo&after={after}"))), [308]);
}

#[test]
fn since_selects_by_the_time_of_the_record() {
    let clock = manual_clock();
    let server = Headwater::at(clock.clone());
    for bucket in ["/first", "/second"] {
        clock.pass(HOUR);
        server.send(put(bucket)).expect(201);
        server.send(put(bucket)).expect(409);
    }
    let since = |hours: u64| numbers(&records(&server, &format!("since={}", START + hours * HOUR)));
    assert_eq!([since(1), since(2), since(3)], [vec![2, 3, 4, 5], vec![4, 5], vec![]]);
    let newest = records(&server, "since=2026-12-01T02:00:00Z&order=newest");
    assert_eq!(numbers(&newest), [5, 4]);
    assert_eq!(newest[0]["time"], "2026-12-01T02:00:00.000Z");
}

#[test]
fn an_empty_audit_log_has_a_page_and_a_malformed_query_is_400() {
    let server = Headwater::with(|config| config.bucket = None);
    assert_eq!(walk(&server, "since=0"), (vec![], "0-0".to_owned()));
    assert_eq!(page(&server, "after=99999999999999999999999-7")["record_count"], 0);
    for query in ["bucket=-", "bucket=demo&stream=a/b", "stream=", "after=7", "order=x", "since=x"]
    {
        server.send(get(format!("/-/audit-log?{query}"))).problem(400, "INVALID_QUERY");
    }
}
