//! The package continues with the states that the packages of each release have stored.
//! `tests/released/README.md` lists the streams of these fixtures.

use std::fs;
use std::path::Path;

use headwater_client::{HeadwaterError, Result, State, Stream, VersionedState};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::server::Server;

#[derive(Default, Clone, PartialEq, Serialize, Deserialize)]
struct Due(i64);

impl State for Due {
    type Event = i64;

    fn fold(&mut self, amount: i64) {
        self.0 += amount;
    }
}

impl VersionedState for Due {
    const STATE_NAME: &str = "due ü";
    const VERSION: u64 = 1;

    fn migrate(version: u64, snapshot: &[u8]) -> Option<Self> {
        assert_eq!(version, 0);
        str::from_utf8(snapshot).ok()?.trim_start_matches("due=").parse().ok().map(Self)
    }
}

fn continue_state(stream: &Stream) -> Result<()> {
    let append = |amount| move |_: &Due| Ok::<_, HeadwaterError>(vec![amount]);
    let handle = stream.state::<Due>();
    assert_eq!(handle.load()?.state.0, 40);
    assert!(handle.update(Some("coupon ü"), append(-100))?.duplicate);
    assert_eq!(handle.update(None, append(7))?.state.0, 47);
    Ok(())
}

/// The paths of the states in a fixture's `index.json`, which has a listing of each bucket.
fn states_of(index: &Value) -> Vec<String> {
    let mut paths = Vec::new();
    for answer in index["answers"].as_object().expect("an object").values() {
        let listing: Value =
            serde_json::from_str(answer["body"].as_str().expect("a body")).expect("JSON");
        let bucket = listing["bucket_id"].as_str().expect("a name");
        let streams = listing["streams"].as_array().expect("a list").iter();
        let ids = streams.map(|stream| stream["stream_id"].as_str().expect("a name"));
        paths.extend(ids.filter(|id| id.starts_with("state-")).map(|id| format!("{bucket}/{id}")));
    }
    paths
}

#[test]
fn a_handle_continues_with_the_states_of_each_release() -> Result<()> {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/data");
    for release in fs::read_dir(fixtures).expect("a folder") {
        let archive = release.expect("an entry").path().join("packages.tar.gz");
        let (server, index) = Server::on_fixture(&archive);
        let paths = states_of(&index);
        assert!(!paths.is_empty(), "{}", archive.display());
        for path in paths {
            println!("{path} in {}", archive.display());
            continue_state(&server.client().stream(&path)?)?;
        }
    }
    Ok(())
}
