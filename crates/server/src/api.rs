//! The endpoints. [`table`] lists each route with its permission and its handler, and [`route`]
//! defines the columns of that table. A handler turns a request into calls of the engine, and their
//! receipts into a response. The rules of the protocol are in `headwater-core`.

mod app;
pub(crate) mod call;
pub(crate) mod handlers;
pub(crate) mod route;
mod sse_cache;
pub(crate) mod stream;
pub(crate) mod table;

pub(crate) use app::App;
pub(crate) use call::{Call, Node};
pub(crate) use table::names as route_names;
