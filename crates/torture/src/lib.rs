//! Kills a real server under load, restarts it on the same data, and compares its state with all
//! earlier responses.
//!
//! - [`run`] runs the rounds: work, fault and audit. [`single`] causes the faults of one server,
//!   and [`cluster`] those of three nodes on an object store.
//! - [`log`] and [`life`] check the content and the state of a stream. They do not depend on HTTP,
//!   time or processes. [`record`] keeps the whole history of a stream for the checker in
//!   `headwater-linearizability`.
//! - [`message`] generates self-describing content, and [`content`] finds it in responses.
//! - [`producer`], [`plain`], [`reader`], [`lifecycle`], [`publisher`] and [`tenant`] are the
//!   workers. [`judge`] checks their responses.
//! - [`events`] checks subscriptions and retention rules, [`pool`] the leases of a pool,
//!   [`follower`] the change feed, and [`redactor`] redactions. Their workers repeat an
//!   [`attempt`].
//! - [`audit`], [`bootstrap`] and [`listing`] check all data after a restart. [`deleted_streams`]
//!   tracks deleted streams.
//! - [`process`] controls the server's process, [`http`] sends requests to the [`addresses`].

pub mod addresses;
mod append;
pub mod attempt;
pub mod audit;
pub mod bootstrap;
pub mod client;
pub mod cluster;
pub mod content;
pub mod deleted_streams;
pub mod events;
pub mod follower;
pub mod judge;
pub mod lifecycle;
pub mod listing;
pub mod log;
pub mod message;
pub mod plain;
pub mod pool;
pub mod process;
pub mod producer;
pub mod publisher;
pub mod reader;
pub mod record;
pub mod redactor;
pub mod rng;
pub mod run;
pub mod single;
pub mod stream_state;
pub mod tenant;
pub mod world;
