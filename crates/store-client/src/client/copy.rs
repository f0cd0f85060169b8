//! Copies an object inside its bucket.
//!
//! One request is enough: S3 copies up to 5 GB, and Google needs several only for a large object
//! that changes its location or storage class. Our objects have about 4 MiB.

use std::thread;
use std::time::{Duration, Instant};

use object_store::ObjectStoreExt;
use object_store::path::Path;

use super::{Client, path_below};
use crate::call::Call;
use crate::failure::{Failure, refused};
use crate::request::Request;
use crate::store::{Copied, ErrorKind, ObjectStore, Result};
use crate::url::StoreUrl;

/// The time between two requests for the status of a pending copy.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl Client {
    pub(super) fn copy_to(&self, key: &str, to: &StoreUrl, timeout: Duration) -> Result<Copied> {
        self.url.check_sibling(to).map_err(refused)?;
        let source = self.path(key)?;
        let target = path_below(to, key)?;
        let copy = self.backend.objects().copy(&source, &target);
        let error = match self.executor.run(Call::new(Request::Copy, timeout), copy) {
            Ok(()) => return Ok(Copied::Done),
            Err(Failure::Pending(_)) => return self.wait_for_copy(&target, timeout),
            Err(Failure::Other(error)) if error.kind == ErrorKind::Transient => return Err(error),
            Err(failure) => failure.into(),
        };
        // Stores report a missing source with several errors, which also have other causes.
        match self.get(key, Some(0..1), timeout) {
            Ok(None) => Ok(Copied::SourceMissing),
            Err(unknown) if unknown.kind == ErrorKind::Transient => Err(unknown),
            _ => Err(error),
        }
    }

    /// Azure may answer before it has copied. The target is incomplete until then.
    fn wait_for_copy(&self, target: &Path, timeout: Duration) -> Result<Copied> {
        let start = Instant::now();
        loop {
            thread::sleep(POLL_INTERVAL);
            let status = self.backend.objects().head(target);
            match self.executor.run(Call::new(Request::CopyStatus, timeout), status) {
                Ok(_) => return Ok(Copied::Done),
                Err(Failure::Pending(_)) if start.elapsed() < timeout => {}
                Err(failure) => return Err(failure.into()),
            }
        }
    }
}
