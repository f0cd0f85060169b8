//! Implements [`ObjectStore`] with the `object_store` library.

mod copy;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use object_store::list::PaginatedListOptions;
use object_store::path::Path;
use object_store::{GetOptions, ObjectMeta, PutMode};
use parking_lot::Mutex;

use crate::backend::Backend;
use crate::call::{CALL, Call, Executor};
use crate::failure::{Failure, refused, transient};
use crate::request::{READ_BYTES_MAX, Request};
use crate::store::{
    Copied, Created, Deletion, ErrorKind, Hedged, Listed, ObjectStore, PAGE_OBJECTS_MAX, Result,
};
use crate::url::{Scheme, StoreUrl};
use crate::variables::Variables;
use crate::{azure, consistency, gcs, s3};

/// The most pages that one `list` reads in search of its first object.
const EMPTY_PAGES_MAX: usize = 1_000;
const KEY_BYTES_MAX: usize = 1_024;

/// Makes a client with the settings in the environment. Sends no request.
pub fn connect(url: &StoreUrl) -> Result<Arc<dyn ObjectStore>> {
    connect_with(url, &|name| Some(std::env::var_os(name)?.to_string_lossy().into_owned()))
}

/// Like [`connect`], with a function that returns the value of a variable.
pub fn connect_with(
    url: &StoreUrl,
    variable: &dyn Fn(&str) -> Option<String>,
) -> Result<Arc<dyn ObjectStore>> {
    let backend: Box<dyn Backend> = match url.scheme {
        Scheme::S3 => Box::new(s3::open(&url.bucket, Variables(variable))?),
        Scheme::Gcs => Box::new(gcs::open(&url.bucket, Variables(variable))?),
        Scheme::Azure => Box::new(azure::open(&url.bucket, Variables(variable))?),
    };
    let deletion = Mutex::new((url.scheme == Scheme::Gcs).then_some(Deletion::MaybeSoft));
    Ok(Arc::new(Client { backend, url: url.clone(), executor: Executor::new()?, deletion }))
}

struct Client {
    backend: Box<dyn Backend>,
    url: StoreUrl,
    executor: Executor,
    deletion: Mutex<Option<Deletion>>,
}

impl Client {
    fn absolute(&self, key: &str) -> String {
        [&self.url.prefix, key].concat()
    }

    fn path(&self, key: &str) -> Result<Path> {
        path_below(&self.url, key)
    }

    fn write(
        &self,
        key: &str,
        body: Bytes,
        mode: PutMode,
        timeout: Duration,
    ) -> std::result::Result<(), Failure> {
        let path = self.path(key)?;
        let request = match mode {
            PutMode::Create => Request::Create(body.len()),
            _ => Request::Put(body.len()),
        };
        let put = self.backend.objects().put_opts(&path, body.into(), mode.into());
        self.executor.run(Call::new(request, timeout), put).map(drop)
    }

    fn delete_one(&self, key: &str, timeout: Duration) -> Result<()> {
        let path = self.path(key)?;
        let call = Call::new(Request::Delete, timeout);
        let delete = async {
            self.backend.delete_one(&path).await.map(|()| CALL.with(|call| call.deletion.get()))
        };
        match self.executor.run(call, delete) {
            Ok(shown) => {
                let mut deletion = self.deletion.lock();
                *deletion = shown.max(*deletion);
                Ok(())
            }
            Err(Failure::NoSuchKey(_)) => Ok(()),
            Err(failure) => Err(failure.into()),
        }
    }

    /// Deletes the directories of `key` below the prefix. The store refuses that for a directory
    /// with content, so a concurrent PUT loses nothing.
    fn delete_empty_parents(&self, key: &str, timeout: Duration) -> Result<()> {
        for (end, _) in key.rmatch_indices('/') {
            match self.delete_one(&key[..end], timeout) {
                Err(error) if error.kind != ErrorKind::Transient => break,
                result => result?,
            }
        }
        Ok(())
    }

    fn listed(&self, object: &ObjectMeta) -> Option<Listed> {
        let key = object.location.as_ref().strip_prefix(&self.url.prefix)?;
        Some(Listed { key: key.to_owned(), len: object.size })
    }

    /// The first page with a wanted object. Stores may send empty pages, and some ignore `after`.
    async fn first_page(
        &self,
        prefix: &str,
        after: &str,
    ) -> object_store::Result<Option<Vec<Listed>>> {
        let absolute = self.absolute(prefix);
        let mut options = PaginatedListOptions {
            offset: (after > prefix).then(|| self.backend.offset_after(self.absolute(after))),
            max_keys: Some(PAGE_OBJECTS_MAX),
            ..PaginatedListOptions::default()
        };
        for _ in 0..EMPTY_PAGES_MAX {
            let objects = self.backend.objects();
            let page = objects.list_paginated(Some(&absolute), options.clone()).await?;
            let wanted: Vec<_> = (page.result.objects.iter())
                .filter_map(|object| self.listed(object))
                .filter(|object| object.key.starts_with(prefix) && object.key.as_str() > after)
                .take(PAGE_OBJECTS_MAX)
                .collect();
            options.page_token = page.page_token.filter(|token| !token.is_empty());
            if !wanted.is_empty() || options.page_token.is_none() {
                return Ok(Some(wanted));
            }
        }
        Ok(None)
    }
}

fn path_below(url: &StoreUrl, key: &str) -> Result<Path> {
    let text = [&url.prefix, key].concat();
    let is_valid = !key.is_empty() && text.len() <= KEY_BYTES_MAX;
    let path = Path::parse(&text).ok().filter(|path| is_valid && path.as_ref() == text);
    path.ok_or_else(|| refused(format!("invalid key {key:?}")))
}

fn created(written: std::result::Result<(), Failure>) -> Result<Created> {
    match written {
        Ok(()) => Ok(Created::Now),
        Err(Failure::Conflict(_)) => Ok(Created::Exists),
        Err(failure) => Err(failure.into()),
    }
}

/// An error of the copy says nothing about the first request: a store may answer 429 to a second
/// write of the same key.
async fn first_response(
    first: impl Future<Output = Result<Created>>,
    copy: impl Future<Output = Result<Created>>,
) -> Result<Created> {
    tokio::select! {
        biased;
        response = first => response,
        Ok(created) = copy => Ok(created),
    }
}

impl ObjectStore for Client {
    fn create(&self, key: &str, body: Bytes, timeout: Duration) -> Result<Created> {
        created(self.write(key, body, PutMode::Create, timeout))
    }

    fn create_hedged(&self, key: &str, body: Bytes, timeout: Duration, delay: Duration) -> Hedged {
        let path = match self.path(key) {
            Ok(path) => path,
            Err(error) => return Hedged { created: Err(error), has_copy: false },
        };
        let call = || Call::new(Request::Create(body.len()), timeout);
        let send = || async {
            let (body, mode) = (body.clone().into(), PutMode::Create.into());
            let put = self.backend.objects().put_opts(&path, body, mode).await;
            created(put.map(drop).map_err(|error| CALL.with(|call| call.explain(&error))))
        };
        let mut has_copy = false;
        let copy = async {
            tokio::time::sleep(delay).await;
            has_copy = true;
            CALL.scope(call(), send()).await
        };
        let response = self.executor.run(call(), async { Ok(first_response(send(), copy).await) });
        Hedged { created: response.unwrap_or_else(|timeout| Err(timeout.into())), has_copy }
    }

    fn prepare(&self, body: &Bytes) {
        self.backend.prepare(body);
    }

    fn put(&self, key: &str, body: Bytes, timeout: Duration) -> Result<()> {
        Ok(self.write(key, body, PutMode::Overwrite, timeout)?)
    }

    fn get(
        &self,
        key: &str,
        range: Option<Range<u64>>,
        timeout: Duration,
    ) -> Result<Option<Bytes>> {
        let path = self.path(key)?;
        let wanted = range.as_ref().map_or(u64::MAX, |range| range.end.saturating_sub(range.start));
        // HTTP has no empty ranges, and stores misread very large numbers.
        let len = wanted.clamp(1, READ_BYTES_MAX + 1);
        let range = range.map(|range| range.start..range.start.saturating_add(len));
        let request =
            range.as_ref().map_or(Request::Get, |it| Request::RangedGet { start: it.start, len });
        let options = GetOptions::new().with_range(range);
        let get = async { self.backend.objects().get_opts(&path, options).await?.bytes().await };
        match self.executor.run(Call::new(request, timeout), get) {
            Ok(_) if wanted == 0 => Ok(Some(Bytes::new())),
            Ok(body) => Ok(Some(body)),
            Err(Failure::NoSuchKey(_)) => Ok(None),
            Err(failure) => Err(failure.into()),
        }
    }

    fn copy(&self, key: &str, to: &StoreUrl, timeout: Duration) -> Result<Copied> {
        self.copy_to(key, to, timeout)
    }

    fn delete(&self, key: &str, timeout: Duration) -> Result<()> {
        self.delete_one(key, timeout)?;
        if self.backend.has_directories() {
            self.delete_empty_parents(key, timeout)?;
        }
        Ok(())
    }

    fn list(&self, prefix: &str, after: &str, timeout: Duration) -> Result<Vec<Listed>> {
        let call = Call::new(Request::List, timeout);
        let page = self.executor.run(call, self.first_page(prefix, after))?;
        page.ok_or_else(|| {
            transient(format!("LIST: the listing has {EMPTY_PAGES_MAX} empty pages"))
        })
    }

    fn consistency_warning(&self) -> Option<&'static str> {
        self.backend.endpoint().and_then(consistency::warning)
    }

    fn deletion(&self) -> Option<Deletion> {
        *self.deletion.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_error_of_the_copy_does_not_end_the_first_request() {
        let first = async {
            tokio::task::yield_now().await;
            Ok(Created::Now)
        };
        let copy = async { Err(transient("status 429")) };
        assert_eq!(first_response(first, copy).await, Ok(Created::Now));
    }
}
