//! A released package stores data on today's server, and today's package continues with it.
//! `test-released` compiles this as a module of each released package.

use serde_json::json;

use crate::server::{ROOT_KEY, Server};

#[derive(Default)]
struct Sum(i64);

impl crate::State for Sum {
    type Event = i64;

    fn fold(&mut self, amount: i64) {
        self.0 += amount;
    }
}

#[test]
fn todays_package_continues_what_the_released_one_has_stored() {
    let server = Server::new();
    let old = crate::Headwater::new(&server.url(), Some(ROOT_KEY)).stream("/demo/a").unwrap();
    old.create().unwrap();
    let writer = old.writer_as("job", 1);
    writer.append(json!(30)).unwrap();
    writer.append(json!(12)).unwrap();
    writer.flush().unwrap();
    let offset = old.head().unwrap().offset;
    let pay = |sum: &Sum| Ok::<_, crate::HeadwaterError>(vec![-sum.0]);
    old.update(Some("pay"), pay).unwrap();
    old.publish_snapshot(&offset, b"42", "application/json").unwrap();
    old.retain(&offset).unwrap();

    let new = server.client().stream("/demo/a").unwrap();
    let bootstrap = new.bootstrap().unwrap();
    assert_eq!(bootstrap.snapshot, Some(b"42".to_vec()));
    let messages: Vec<i64> = bootstrap.map(|message| message.unwrap().parse().unwrap()).collect();
    assert_eq!(messages, [-42]);
    let fenced = new.writer_as("job", 0);
    assert!(fenced.append(json!(0)).and_then(|()| fenced.flush()).is_err());
    new.append(json!(7)).unwrap();
    new.close().unwrap();

    let followed = old.follow(&offset).flat_map(|batch| batch.unwrap().messages);
    let messages: Vec<i64> = followed.map(|message| message.parse().unwrap()).collect();
    assert_eq!(messages, [-42, 7]);
}
