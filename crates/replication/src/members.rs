//! The nodes of a cluster, as they describe themselves in the store.

use std::time::Duration;

use headwater_core::ids::WallTime;
use headwater_format::error::{Error, Kind, Result};

use crate::failover::Standbys;
use crate::layout::{Member, NodeSettings};
use crate::{Client, Status, parallel};

/// The most members that are read.
const MEMBERS_MAX: usize = 1000;

/// The major and minor number of the oldest version that can run beside this one.
const OLDEST_PEER: (u64, u64) = (0, 14);

/// A node as operators see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeStatus<'a> {
    /// Its last report.
    pub member: &'a Member,
    /// `owner`, `standby`, or `unresponsive`.
    pub role: &'static str,
}

impl Client {
    /// Writes the object of this node.
    pub fn put_member(&self, id: u128, member: &Member) -> Result<()> {
        self.put(&Member::key(id), &member.encode())
    }

    /// The member with this id, if there is one.
    pub fn member(&self, id: u128) -> Result<Option<Member>> {
        self.member_at(&Member::key(id))
    }

    /// Removes the object of this node.
    pub fn remove_member(&self, id: u128) -> Result<()> {
        self.delete(&Member::key(id))
    }

    /// Removes the members that have not reported for `age`. A running one writes its object again.
    pub fn remove_members_older(&self, age: Duration, now: WallTime) -> Result<()> {
        let mut old = self.members()?.into_iter().filter(|(_, member)| member.age(now) > age);
        old.try_for_each(|(key, _)| {
            self.delete(&NodeSettings::key(&key))?;
            self.delete(&key)
        })
    }

    /// Whether a standby waits for an uplink.
    pub fn standbys(&self, now: WallTime) -> Result<Standbys> {
        Ok(Standbys::among(self.members()?.iter().map(|(_, member)| member), now))
    }

    /// The members that have reported lately, with their keys.
    pub(crate) fn running_members(&self) -> Result<Vec<(String, Member)>> {
        let now = self.clock().wall_time();
        let mut members = self.members()?;
        members.retain(|(_, member)| member.is_responsive(now));
        Ok(members)
    }

    /// Fails if the member with this id runs, and is too old for a rolling upgrade. If the store
    /// does not answer, the requests that follow report that.
    pub fn check_upgrade_from(&self, id: u128) -> Result<()> {
        let Ok(Some(member)) = self.member(id) else { return Ok(()) };
        let Member { url, version, .. } = &member;
        let mut numbers = version.split('.').map(|number| number.parse().unwrap_or(0));
        let release = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
        if release >= OLDEST_PEER || !member.is_responsive(self.clock().wall_time()) {
            return Ok(());
        }
        let (major, minor) = OLDEST_PEER;
        let detail = format!(
            "the node at {url} runs version {version}: upgrade all nodes to {major}.{minor}.0 \
             first, or stop them all; a killed node counts as running for up to a minute"
        );
        Err(Error::format("", detail))
    }

    /// All members with their keys.
    pub fn members(&self) -> Result<Vec<(String, Member)>> {
        let mut listed = self.list(Member::PREFIX, "")?;
        while let Some(last) = listed.last().filter(|_| listed.len() < MEMBERS_MAX) {
            let page = self.list(Member::PREFIX, &last.key)?;
            if page.is_empty() {
                break;
            }
            listed.extend(page);
        }
        listed.truncate(MEMBERS_MAX);
        let members =
            parallel::map(&listed, self.settings().concurrency, |it| self.member_at(&it.key))?;
        Ok(listed
            .into_iter()
            .zip(members)
            .filter_map(|(it, member)| Some((it.key, member?)))
            .collect())
    }

    /// An object that cannot be decoded counts as missing, since nothing rests on it.
    fn member_at(&self, key: &str) -> Result<Option<Member>> {
        match self.get(key, |bytes| Member::decode(key, &bytes)) {
            Err(error) if matches!(error.kind, Kind::Corrupt | Kind::Format) => Ok(None),
            found => found,
        }
    }
}

impl Status {
    /// The nodes in the order of their URLs. `now_ms` is compared with their wall clocks.
    pub fn nodes(&self, now_ms: u64) -> Vec<NodeStatus<'_>> {
        let nodes = self.members.iter().map(|member| NodeStatus {
            member,
            role: match member.epoch {
                _ if !member.is_responsive(WallTime(now_ms)) => "unresponsive",
                0 => "standby",
                own if own >= self.version.epoch => "owner",
                // It has not noticed its successor.
                _ => "unresponsive",
            },
        });
        let mut nodes: Vec<_> = nodes.collect();
        nodes.sort_by_key(|node| &node.member.url);
        nodes
    }
}
