//! A node of the target before the split. It reserves its prefix, and then only reads.

use std::sync::Arc;

use headwater_format::error::{Error, Result};
use headwater_format::manifest::Features;

use crate::client::Client;
use crate::layout::{Mode, Origin, Version};
use crate::versions;

/// Watches the owner of the source, and waits for the ready version of the target.
pub struct Follower {
    source: Arc<Client>,
    target: Arc<Client>,
    /// The newest version of the source.
    followed: Version,
    /// The first version of the target that may be ready.
    next: u64,
}

impl Follower {
    /// Reserves the target for a split of the source at `source_url`, unless another node has done
    /// that. The target then gets the id `store_id`. `None` if it has data.
    ///
    /// # Errors
    /// `Format` if the source is no cluster, or not the one for which the target is reserved.
    pub fn join(
        source: &Arc<Client>,
        source_url: &str,
        target: &Arc<Client>,
        store_id: u128,
    ) -> Result<Option<Self>> {
        let mut newest = versions::newest(target)?;
        if newest.as_ref().is_some_and(|it| it.awaited_source().is_none()) {
            return Ok(None);
        }
        let is_cluster = |it: &Version| it.mode == Mode::Durable && it.awaited_source().is_none();
        let followed = versions::newest(source)?.filter(is_cluster).ok_or_else(|| {
            let detail = format!("--split-from {source_url} is not the --durable-in of a cluster");
            Error::format("", detail)
        })?;
        if newest.is_none() {
            versions::create(target, &reservation(&followed, source_url, store_id))?;
            newest = versions::newest_from(target, 0)?;
        }
        let Some(newest) = newest else {
            return Err(Error::unavailable(&Version::key(0), "the version is not readable yet"));
        };
        match newest.awaited_source() {
            Some(Origin { store_id, url, .. }) if *store_id != followed.store_id => {
                let detail = format!(
                    "the prefix is reserved for a split of another store, at {url}: check \
                     --split-from, or use another prefix"
                );
                Err(Error::format("", detail))
            }
            awaited => Ok(awaited.map(|_| Self {
                source: Arc::clone(source),
                target: Arc::clone(target),
                followed,
                next: newest.number + 1,
            })),
        }
    }

    /// The newest manifest version of the source, which names its owner.
    pub fn followed(&self) -> &Version {
        &self.followed
    }

    /// The store of the source.
    pub fn source(&self) -> &Arc<Client> {
        &self.source
    }

    /// Reads the newest version of the source again.
    pub fn poll_source(&mut self) -> Result<()> {
        if let Some(newer) = versions::newest_from(&self.source, self.followed.number + 1)? {
            self.followed = newer;
        }
        Ok(())
    }

    /// Whether the split is decided, so that this node can go on as a [`crate::Standby`].
    pub fn is_ready(&mut self) -> Result<bool> {
        while let Some(version) = versions::read(&self.target, self.next)? {
            if version.awaited_source().is_none() {
                return Ok(true);
            }
            self.next += 1;
        }
        Ok(false)
    }
}

/// The first version of a target.
fn reservation(source: &Version, url: &str, store_id: u128) -> Version {
    let origin = Origin {
        url: url.to_owned(),
        store_id: source.store_id,
        checksum_id: source.checksum_id(),
        is_ready: false,
    };
    Version {
        number: 0,
        store_id,
        mode: Mode::Durable,
        epoch: 0,
        owner: 0,
        url: String::new(),
        body: None,
        tail: Vec::new(),
        crashes: 0,
        history: None,
        data_features: Features::SPLIT,
        origin: Some(origin),
        has_segment_lists: false,
    }
}
