//! The server over sockets: what the two parts of the specification say and the public suite does
//! not ask. Each test is named after the claim that it defends.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod appends;
mod attributes;
mod auth;
mod batch;
mod bootstrap;
mod changes;
mod clients;
mod clock;
mod compression;
mod conditions;
mod copies;
mod cors;
mod damage;
mod ds_surface;
mod forks;
mod frames;
mod incarnations;
mod injection;
mod json;
mod json_table;
mod lifetime;
mod limits;
mod listing;
mod listing_order;
mod live;
mod metrics;
mod offsets;
mod oldest;
mod paging;
mod paths;
mod permissions;
mod proxies;
mod quotas;
mod races;
mod rates;
mod reconnects;
mod records;
mod requests;
mod retention;
mod root_snapshots;
mod rules;
mod snapshot_reads;
mod snapshots;
mod start;
mod static_files;
mod subscriptions;
mod support;
mod tenants;
mod text;
mod times;
