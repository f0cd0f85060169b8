//! Fuzz targets for all decoders and the server, as functions of bytes.
//!
//! A [`Target`] accepts any bytes and panics if a guarantee is violated. libFuzzer calls it from
//! `fuzz/`. `cargo test` calls it with each file of `corpus/` and with mutations of them. Checkers
//! here follow the specifications and share no code with the decoders. If checksums would stop a
//! fuzzer, [`fixup`] recomputes them.
//!
//! A new target needs a line in `TARGETS` and in the test's list, a file in `fuzz/fuzz_targets/`, a
//! `[[bin]]` in `fuzz/Cargo.toml`, and a seed. A seed is no regression test: after a change to the
//! engine, an input of `directory` may hit other bytes.

mod decoders;
mod directory;
mod files;
mod fixup;
mod head;
mod http;
mod input;
mod json;
mod log;
mod multi;
mod multipart;
mod mutate;
mod objects;
mod panics;
mod redaction;
mod scan;
mod scope;
mod scope_list;
mod session;
mod sse;
mod state_offsets;
mod subscription;
mod uplink;

pub use mutate::Mutator;

/// A fuzz target.
#[derive(Debug, Clone, Copy)]
pub struct Target {
    /// Its name, also of its corpus.
    pub name: &'static str,
    /// The guarantee for any bytes.
    pub demand: &'static str,
    run: fn(&[u8]),
}

impl Target {
    /// Checks the guarantee for these bytes.
    ///
    /// # Panics
    /// If the guarantee is violated.
    pub fn call(&self, data: &[u8]) {
        panics::own(|| (self.run)(data));
    }
}

/// All targets.
pub const TARGETS: [Target; 21] = [
    Target {
        name: "log",
        demand: "log files: decoded groups encode to the same bytes, and the core accepts them",
        run: log::run,
    },
    Target {
        name: "segment",
        demand: "segments: a scan and every step of a read end without a panic",
        run: files::segment,
    },
    Target {
        name: "manifest",
        demand: "manifests: a decoded one encodes to the same bytes",
        run: files::manifest,
    },
    Target {
        name: "checkpoint",
        demand: "checkpoint files and images of shards: valid or refused",
        run: files::checkpoint,
    },
    Target {
        name: "blob",
        demand: "snapshot bodies: a scan finds the same damage as a read",
        run: files::blob,
    },
    Target {
        name: "backup",
        demand: "lists of backups: viewed, restored, and encoded to the same bytes",
        run: files::backup,
    },
    Target {
        name: "directory",
        demand: "damaged directories: opened or refused, no wrong bytes, no needed file removed",
        run: directory::run,
    },
    Target {
        name: "objects",
        demand: "objects of a store: decoded ones encode to the same, damaged pages are refused",
        run: objects::run,
    },
    Target {
        name: "uplink",
        demand: "messages between nodes: decoded ones are encoded without a loss",
        run: uplink::run,
    },
    Target {
        name: "json",
        demand: "JSON bodies: accepted, refused and split like `serde_json`",
        run: json::run,
    },
    Target {
        name: "state_offsets",
        demand: "State Protocol events: only the offset changes, however the bytes arrive",
        run: state_offsets::run,
    },
    Target {
        name: "redaction",
        demand: "ranges of a redaction: JSON keeps its structure, and text stays UTF-8",
        run: redaction::run,
    },
    Target {
        name: "sse",
        demand: "event streams: a client's parser restores the input",
        run: sse::run,
    },
    Target {
        name: "subscription",
        demand: "subscriptions, patterns, URLs and rules: what is accepted can be stored and sent",
        run: subscription::run,
    },
    Target {
        name: "scope",
        demand: "scopes and templates: texts round-trip, different claims never share a stream",
        run: scope::run,
    },
    Target {
        name: "scope_list",
        demand: "scope streams: a list allows what its scopes do, and nothing beyond its bucket",
        run: scope_list::run,
    },
    Target {
        name: "multi",
        demand: "requests on many streams: messages are unchanged, a group acts like its parts",
        run: multi::run,
    },
    Target {
        name: "multipart",
        demand: "bootstraps: a client's parser restores the parts; batches: split without loss",
        run: multipart::run,
    },
    Target {
        name: "head",
        demand: "paths, queries, headers: values within limits, or a short printable error",
        run: head::run,
    },
    Target {
        name: "http",
        demand: "bytes on a socket: well-formed responses or a close, and the server continues",
        run: http::run,
    },
    Target {
        name: "session",
        demand: "sequences of requests: each response equals the model's",
        run: session::run,
    },
];

/// Returns the target with this name.
///
/// # Panics
/// If there is none.
pub fn target(name: &str) -> Target {
    let found = TARGETS.into_iter().find(|target| target.name == name);
    found.unwrap_or_else(|| panic!("there is no target {name:?}"))
}
