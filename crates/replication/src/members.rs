//! The nodes of a cluster, as they describe themselves in the store.

use std::time::Duration;

use headwater_core::ids::WallTime;
use headwater_format::error::{Kind, Result};

use crate::failover::Standbys;
use crate::layout::{Member, NodeSettings};
use crate::{Client, Status, parallel};

/// The most members that are read.
const MEMBERS_MAX: usize = 1000;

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

    /// Whether a running node has a version before `first`, which is a major and a minor number.
    pub fn has_running_member_before(&self, first: (u64, u64)) -> Result<bool> {
        let is_older = |version: &str| {
            let mut numbers = version.split('.').map(|number| number.parse().unwrap_or(0));
            (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0)) < first
        };
        Ok(self.running_members()?.iter().any(|(_, member)| is_older(&member.version)))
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
