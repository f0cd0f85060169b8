//! The examples of the README.

use headwater_client::{Bucket, Headwater, Result, State, Stream, VersionedState};
use serde::{Deserialize, Serialize};
use serde_json::json;

fn append_and_read(url: &str) -> Result<()> {
    let shop = Headwater::new(url, None).bucket("shop")?;
    shop.create()?;
    let order = shop.stream("order-1")?;
    order.create()?;
    order.append(json!(42))?;
    for batch in order.read("-1") {
        assert_eq!(batch?.messages[0].parse::<i64>()?, 42);
    }
    Ok(())
}

#[derive(Default, Clone, PartialEq, Serialize, Deserialize)]
struct Due(i64);

impl State for Due {
    type Event = i64;

    fn fold(&mut self, amount: i64) {
        self.0 += amount;
    }
}

impl VersionedState for Due {
    const STATE_NAME: &str = "due";
    const VERSION: u64 = 1;
}

fn pay(order: &Stream) -> Result<i64> {
    let handle = order.state::<Due>().with_snapshots();
    let decide = |due: &Due| Ok(if due.0 > 0 { vec![-due.0] } else { vec![] });
    handle.update(Some("payment-3"), decide).map(|paid| paid.state.0)
}

fn compact(order: &Stream, offset: &str) -> Result<()> {
    order.publish_snapshot(offset, b"42", "application/json")?;
    order.retain(offset)?;
    let bootstrap = order.bootstrap()?;
    assert_eq!(bootstrap.snapshot, Some(b"42".to_vec()));
    for message in bootstrap {
        assert_eq!(message?.parse::<i64>()?, -42);
    }
    Ok(())
}

fn write_and_follow(shop: &Bucket) -> Result<()> {
    let answer = shop.stream("answer-1")?.with_content_type("text/plain; charset=utf-8");
    answer.create()?;
    let writer = answer.writer();
    writer.append("Your order ")?;
    writer.append("is paid.")?;
    writer.flush()?;
    answer.close()?;
    for batch in answer.follow("-1") {
        assert_eq!(batch?.messages, ["Your order ".into(), "is paid.".into()]);
    }
    Ok(())
}

#[test]
fn the_examples_run() -> Result<()> {
    let server = crate::server::Server::with_flags(&[]);
    append_and_read(&server.url())?;
    let shop = Headwater::new(&server.url(), None).bucket("shop")?;
    let order = shop.stream("order-1")?;
    let offset = order.head()?.offset;
    assert_eq!((pay(&order)?, pay(&order)?), (0, 0));
    compact(&order, &offset)?;
    write_and_follow(&shop)
}

#[test]
fn the_readme_shows_these_examples() {
    let blocks: Vec<_> = include_str!("../../README.md").split("```rust\n").skip(1).collect();
    assert_eq!(blocks.len(), 4);
    for block in blocks {
        let (code, _) = block.split_once("```").unwrap();
        assert!(include_str!("readme.rs").contains(code), "{code}");
    }
}
