//! Every route of the server in one table: method, path, permission, handler and description for
//! `OpenAPI`. Requests that match no row are refused, so no route can lack a permission.

mod buckets;
mod multi;
mod server;
mod streams;
mod subscriptions;

use super::route::Route;

/// The table, the busiest routes first. HEAD works wherever GET does.
pub(super) static ROUTES: &[&Route] = &joined::<{ rows() }>();

const PARTS: [&[Route]; 5] =
    [streams::ROUTES, multi::ROUTES, buckets::ROUTES, subscriptions::ROUTES, server::ROUTES];

const fn rows() -> usize {
    PARTS[0].len() + PARTS[1].len() + PARTS[2].len() + PARTS[3].len() + PARTS[4].len()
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
