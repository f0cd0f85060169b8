//! Checks the listings of buckets, the entries of streams, and the stream counts.

use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

use headwater_plain_http::Request;
use serde_json::Value;

use crate::attempt::{Attempt, expect};
use crate::client::Client;
use crate::judge::ask;
use crate::log::{Checked, breach};
use crate::stream_state::Certainty;
use crate::world::{Stream, StreamName, World};

/// Maximum wait until unneeded data of deleted streams are removed.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Wait before a count is checked again.
const REMOVAL_REST: Duration = Duration::from_millis(20);

/// The entries of streams, by name.
pub type Listing = BTreeMap<String, Value>;

/// Checks a bucket after all streams were checked, while no worker runs. The listing must have
/// exactly the existing streams. The bucket's count must also include deleted streams that forks
/// need.
pub fn check_bucket(world: &World, client: &mut Client, bucket: &'static str) -> Checked {
    let mut listed = listing(client, bucket)?;
    let (mut there, mut held) = (0, 0);
    let needed = world.held();
    for stream in world.streams() {
        let StreamName::Bucket(is, name) = &stream.place else { continue };
        if *is != bucket || stream.superseded.load(std::sync::atomic::Ordering::SeqCst) {
            continue;
        }
        match stream.ends() {
            (Certainty::Yes, Certainty::No) => {
                there += 1;
                let Some(entry) = listed.remove(name) else {
                    return breach!("{stream} is not listed");
                };
                check_entry(&stream, &entry)?;
            }
            (Certainty::Yes, _) => held += u64::from(needed.contains(&stream.no)),
            _ => {}
        }
    }
    if let Some(name) = listed.keys().next() {
        return breach!("{name} is listed and does not exist");
    }
    let mut counted = None;
    for _ in 0..REMOVAL_TIMEOUT.as_millis() / REMOVAL_REST.as_millis() {
        let answer = ask(client, &Request::new("GET", format!("/{bucket}")))?;
        let body = answer.json();
        counted = body["streams"].as_u64();
        if counted == Some(there + held) {
            return Ok(());
        }
        thread::sleep(REMOVAL_REST);
    }
    breach!("it counts {counted:?} streams; {there} are listed, {held} held by forks")
}

fn check_entry(stream: &Stream, entry: &Value) -> Checked {
    let ledger = stream.ledger();
    let is_closed = ledger.life.closed == Certainty::Yes;
    let expected = serde_json::json!({
        "status": if is_closed { "Closed" } else { "Open" },
        "content_type": stream.form.content_type(),
        "tail_offset": ledger.log.floor(),
        "snapshot_offset": ledger.life.snapshot,
        "retained_offset": ledger.life.retained,
    });
    let expected = expected.as_object().into_iter().flatten();
    match expected.into_iter().find(|(name, value)| entry[name.as_str()] != **value) {
        Some((name, value)) => breach!("{stream} is listed as {entry}; {name} should be {value}"),
        None => Ok(()),
    }
}

/// Reads all pages of the listing of a bucket.
pub fn listing(client: &mut Client, bucket: &str) -> Attempt<Listing> {
    let mut listed = BTreeMap::new();
    let mut after = String::new();
    loop {
        let path = format!("/{bucket}/streams?limit=7{after}");
        let answer = expect(client, &Request::new("GET", path), &[200])?;
        let page = answer.json();
        let before = listed.len();
        for entry in page["streams"].as_array().into_iter().flatten() {
            let name = entry["stream_id"].as_str().unwrap_or_default().to_owned();
            listed.insert(name, entry.clone());
        }
        match page["next_cursor"].as_str() {
            Some(cursor) if listed.len() > before => after = format!("&after={cursor}"),
            Some(_) => breach!("its listing returned no progress: {}", answer.brief())?,
            None => return Ok(listed),
        }
    }
}
