//! The cache of state handles.

use headwater_client::{CreateOptions, Fault, Result};

use crate::server::Server;
use crate::state::book;
use crate::support::Log;

#[test]
fn the_handles_that_were_used_last_keep_their_states() -> Result<()> {
    let server = Server::new();
    let log = Log::default();
    let bucket = server.client().with_http_client(log.agent(|_| false)).bucket("demo")?;
    let accounts = bucket
        .states(|stream| stream.state().create_on_update(CreateOptions::default()))
        .max_handles(2);
    let loads_for = |id: &str| -> Result<usize> {
        let before = log.count("/bootstrap");
        accounts.clone().get(id)?.update(None, book(1))?;
        Ok(log.count("/bootstrap") - before)
    };
    for id in ["a", "b", "a", "c"] {
        loads_for(id)?;
    }
    assert_eq!([loads_for("a")?, loads_for("c")?, loads_for("b")?], [0, 0, 1]);
    assert_eq!(accounts.get("a")?.load()?.state.0, 3);
    assert_eq!(accounts.get("..").err().and_then(|error| error.fault()), Some(Fault::Argument));
    Ok(())
}
