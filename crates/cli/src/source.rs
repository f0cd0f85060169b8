//! Arguments that name a directory or an object store.

pub(crate) mod point_in_time;

use std::path::Path;

use headwater_offline_commands::{Error, Source, StoreAddress};
use headwater_server::config::{ObjectStore, StoreUrl};

use crate::units::DurationArg;

/// How a command reads an object store.
#[derive(Debug, clap::Args)]
pub(crate) struct StoreArgs {
    /// How long to retry a failing request to an object store.
    #[arg(
        long, env = "HEADWATER_STORE_TIMEOUT", value_name = "DURATION",
        default_value_t = DurationArg(ObjectStore::default().timeout)
    )]
    store_timeout: DurationArg,
}

impl StoreArgs {
    /// The directory or store that `argument` names.
    pub(crate) fn source(&self, argument: &Path) -> Result<Source, Error> {
        Source::parse(argument, self.store_timeout.0)
    }

    pub(crate) fn address(&self, url: StoreUrl) -> StoreAddress {
        StoreAddress { url, timeout: self.store_timeout.0, at: None }
    }
}
