//! The settings that nodes publish for a split. The server knows what they mean.

use headwater_format::error::Result;

use crate::client::Client;
use crate::layout::{Member, NodeSettings, SettingValues};
use crate::parallel;

/// A node that has reported lately.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunningNode {
    /// The URL at which the other nodes reach it.
    pub url: String,
    /// `None` if its process has published none.
    pub settings: Option<SettingValues>,
}

impl Client {
    /// Writes the settings of the member with this id.
    pub fn put_node_settings(&self, id: u128, settings: &NodeSettings) -> Result<()> {
        self.put(&NodeSettings::key(&Member::key(id)), &settings.encode())
    }

    /// Removes them.
    pub fn remove_node_settings(&self, id: u128) -> Result<()> {
        self.delete(&NodeSettings::key(&Member::key(id)))
    }

    /// The nodes of this store, with their settings.
    pub fn running_nodes(&self) -> Result<Vec<RunningNode>> {
        let members = self.running_members()?;
        parallel::map(&members, self.settings().concurrency, |(member_key, member)| {
            let key = NodeSettings::key(member_key);
            let found = self.get(&key, |bytes| NodeSettings::decode(&key, &bytes))?;
            let current = found.filter(|settings| settings.token_hash == member.token_hash);
            let settings = current.map(|settings| settings.values);
            Ok(RunningNode { url: member.url.clone(), settings })
        })
    }
}
