//! The blocking method for scope streams.

use std::future::ready;

use serde::Serialize;

use super::Stream;
use crate::error::{HeadwaterError, Result};
use crate::runtime::CallersRuntime;
use crate::scopes::Share;

impl Stream {
    /// Replaces the list in this scope stream of a user: see [`crate::AsyncStream::write_scopes`].
    ///
    /// `load` runs on the calling thread, unless this call shares the `load` of a newer one.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # fn run(bucket: Bucket) -> Result<(), BoxError> {
    /// let load = || Ok::<_, BoxError>((vec![Share::stream("doc-7", ["read", "append"])], ()));
    /// bucket.stream("scopes.ada")?.write_scopes(load)?;
    /// # Ok(()) }
    /// ```
    pub fn write_scopes<M: Serialize, E: From<HeadwaterError>>(
        &self,
        mut load: impl FnMut() -> Result<(Vec<Share>, M), E>,
    ) -> Result<(), E> {
        let caller = CallersRuntime::current();
        self.runner.run_on_this_thread(self.inner.write_scopes(|| ready(caller.run(&mut load))))
    }
}
