//! A blocking client for object stores. Each call makes one attempt: the caller decides what an
//! unknown outcome means, and whether to try again.

mod azure;
mod backend;
mod call;
mod client;
mod connector;
mod consistency;
mod deadline;
mod failure;
mod gcs;
mod memory;
mod probe;
mod refresh;
mod request;
mod response;
mod s3;
mod store;
mod transport;
mod upload;
mod url;
mod variables;

pub use client::{connect, connect_with};
pub use connector::{crypto_provider, tls_config};
pub use memory::MemoryStore;
pub use probe::{probe, probe_copy, probe_deletion, probe_recovery_reads, probe_requests};
pub use store::{
    Copied, Created, Deletion, Error, ErrorKind, Hedged, Listed, ObjectStore, PAGE_OBJECTS_MAX,
    Result,
};
pub use url::StoreUrl;
