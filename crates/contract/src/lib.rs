//! The JSON bodies of the HTTP interface, as types. The handlers fill them in, the commands read
//! them, and the OpenAPI document and the console's types are derived from them.
//!
//! The name of a type is that of its schema, a field is a member, and a doc comment is a
//! description in the OpenAPI document. In a response, `None` is `null`, unless the field is
//! skipped then. Responses that the commands read have `#[serde(default)]`, since other servers
//! and versions can lack members.
#![expect(missing_docs, reason = "only some members need a description")]
#![expect(clippy::doc_markdown, reason = "descriptions are plain text")]

mod access;
mod buckets;
mod common;
mod monitoring;
mod multi;
mod problem;
mod purge;
mod redaction;
pub mod schema;
mod split;
mod streams;
mod subscriptions;

pub use self::access::*;
pub use self::buckets::*;
pub use self::common::{Either, JsonObject, Page};
pub use self::monitoring::*;
pub use self::multi::*;
pub use self::problem::*;
pub use self::purge::*;
pub use self::redaction::*;
pub use self::split::*;
pub use self::streams::*;
pub use self::subscriptions::*;

/// The name of a member, such as `member!(Usage.streams)`. It compiles only if the type has that
/// field. Commands select with it what they print as the server has sent it.
#[macro_export]
macro_rules! member {
    ($type:ident.$field:ident) => {{
        let _ = std::mem::offset_of!($crate::$type, $field);
        $crate::member_name(stringify!($field))
    }};
}

/// Like [`member!`] for an array of names, such as `members!(Usage { streams, read_bytes })`.
#[macro_export]
macro_rules! members {
    ($type:ident { $($field:ident),+ $(,)? }) => { [$($crate::member!($type.$field)),+] };
}

/// `type` for the field `r#type`.
#[doc(hidden)]
pub const fn member_name(field: &str) -> &str {
    if matches!(field.as_bytes(), [b'r', b'#', ..]) { field.split_at(2).1 } else { field }
}
