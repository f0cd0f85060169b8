//! Every route of the server in one table: method, path, permission, action in the audit log,
//! serving node with the handler, and description for `OpenAPI`. Requests that match no row are
//! refused, so no route can lack a permission.

mod buckets;
mod find;
mod limits;
mod multi;
mod restore;
mod server;
mod split;
mod streams;
mod subscriptions;

pub(crate) use self::find::{RouteNo, find, names, template};
use super::route::Route;

/// The table, the busiest routes first. HEAD works wherever GET does.
pub(crate) static ROUTES: &[&Route] = &joined::<{ rows() }>();

const PARTS: [&[Route]; 8] = [
    streams::ROUTES,
    multi::ROUTES,
    buckets::ROUTES,
    subscriptions::ROUTES,
    limits::ROUTES,
    restore::ROUTES,
    split::ROUTES,
    server::ROUTES,
];

const fn rows() -> usize {
    let (mut rows, mut part) = (0, 0);
    while part < PARTS.len() {
        (rows, part) = (rows + PARTS[part].len(), part + 1);
    }
    rows
}

const fn joined<const N: usize>() -> [&'static Route; N] {
    let (mut all, mut row, mut part, mut before) = ([&PARTS[0][0]; N], 0, 0, 0);
    while row < N {
        if row - before == PARTS[part].len() {
            (part, before) = (part + 1, row);
        }
        all[row] = &PARTS[part][row - before];
        row += 1;
    }
    all
}
