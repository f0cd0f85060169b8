//! A body together with its segment lists. Only that has all files of a data directory.

use std::sync::Arc;

use bytes::Bytes;
use headwater_format::error::Result;
use headwater_format::manifest::Manifest;

use crate::client::Client;
use crate::layout::{Body, ListRef, SegmentList, StoredFile, Version};
use crate::{parallel, versions};

/// A body with the lists that it names.
pub(crate) struct FullBody {
    pub(crate) body: Body,
    /// In the order of [`Body::lists`].
    pub(crate) lists: Vec<NamedList>,
}

/// A segment list in memory. Consecutive bodies share it.
#[derive(Clone)]
pub(crate) struct NamedList {
    pub(crate) reference: ListRef,
    pub(crate) content: Arc<SegmentList>,
}

impl FullBody {
    /// Downloads the body of `version` and its lists.
    pub(crate) fn read(client: &Client, version: &Version) -> Result<Self> {
        let body = versions::body(client, version)?;
        let threads = client.settings().concurrency;
        let lists = parallel::map(&body.lists, threads, |list| NamedList::read(client, list))?;
        Ok(Self { body, lists })
    }

    /// The manifest of the data directory.
    pub(crate) fn manifest(&self) -> Manifest {
        let listed = self.lists.iter().map(|list| &list.content.segments[..]);
        let all: Vec<_> = listed.chain([&self.body.manifest.segments[..]]).collect();
        Manifest { segments: all.concat(), ..self.body.manifest.clone() }
    }

    pub(crate) fn files(&self) -> impl Iterator<Item = &StoredFile> {
        self.lists.iter().flat_map(|list| &list.content.files).chain(&self.body.files)
    }

    /// The list for `reference`, if the body names it.
    pub(crate) fn list(&self, reference: &ListRef) -> Option<&NamedList> {
        let at = self.lists.partition_point(|list| list.reference.first < reference.first);
        self.lists.get(at).filter(|list| list.reference == *reference)
    }
}

impl NamedList {
    pub(crate) fn read(client: &Client, reference: &ListRef) -> Result<Self> {
        client.require(&reference.name.key(), None, |object| Self::decode(reference, &object))
    }

    pub(crate) fn decode(reference: &ListRef, object: &Bytes) -> Result<Self> {
        Ok(Self { reference: *reference, content: Arc::new(reference.decode(object)?) })
    }

    pub(crate) fn upload(&self, client: &Client) -> Result<()> {
        client.put(&self.reference.name.key(), &self.content.encode())
    }
}
