//! The settings and the origin of each value.

use std::path::PathBuf;

use headwater_server::config::Config;

use super::setting::Setting;

/// The settings and their origins. Empty for commands without settings.
#[derive(Debug, Default)]
pub(crate) struct Layers {
    /// The file that was read.
    pub(crate) file: Option<PathBuf>,
    pub(crate) settings: Vec<Layered>,
}

impl Layers {
    /// Whether a flag, a variable or the file has set the setting `key`.
    pub(crate) fn is_given(&self, key: &str) -> bool {
        let layered = self.settings.iter().find(|layered| layered.setting.key() == key);
        layered.is_some_and(|it| it.origin != Origin::Default)
    }

    /// `config` with what depends on the origins of its values.
    pub(crate) fn complete(&self, mut config: Config) -> Config {
        config.is_encoders_max_given = self.is_given("max-encoders");
        config.store.is_delete_after_given = self.is_given("store-delete-after");
        config.has_default_hosts = config.dev.is_none() && !self.is_given("allowed-hosts");
        config
    }
}

#[derive(Debug)]
pub(crate) struct Layered {
    pub(crate) setting: Setting,
    /// Values in the format of the flag. Empty if not set.
    pub(crate) values: Vec<String>,
    pub(crate) origin: Origin,
}

/// Origin of a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    Default,
    /// On this line of the file.
    File(usize),
    Environment,
    Flag,
}
