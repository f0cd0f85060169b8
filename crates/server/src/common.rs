//! Parts that any folder may use, because they know no `Config` and no credential.

pub(crate) mod blocking;
pub(crate) mod certificates;
pub(crate) mod http_client;
pub mod limits;
pub(crate) mod metrics;
pub(crate) mod socket_options;
pub mod text_file;
