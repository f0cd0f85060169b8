//! The settings and the origin of each value.

use std::path::PathBuf;

use super::setting::Setting;

/// The settings and their origins. Empty for commands without settings.
#[derive(Debug, Default)]
pub(crate) struct Layers {
    /// The file that was read.
    pub(crate) file: Option<PathBuf>,
    pub(crate) settings: Vec<Layered>,
}

impl Layers {
    /// Whether a flag, a variable or the file has set `--max-encoders`.
    pub(crate) fn is_encoders_max_given(&self) -> bool {
        let mut given = self.settings.iter().filter(|layered| layered.origin != Origin::Default);
        given.any(|layered| layered.setting.key() == "max-encoders")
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
