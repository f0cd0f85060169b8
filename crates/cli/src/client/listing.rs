//! Prints a listing, and requests each page while it prints the one before.

use std::collections::HashMap;
use std::fmt;
use std::ops::Index;

use headwater_contract::member;
use headwater_core::json::RawJson;
use serde::de::{Deserialize, Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::{Value, json};

use super::Call;
use super::response::{JSON_BYTES_MAX, Response};
use crate::failure::Outcome;
use crate::output::table::Table;
use crate::parallel::pipeline;

const CURSOR: &str = member!(Page.next_cursor);
/// About how many members an entry has.
const MEMBERS_USUAL: usize = 12;

/// A page whose entries are not parsed yet.
struct Page {
    response: Response,
    entries: Vec<u8>,
    /// How many of them are still wanted.
    count_max: usize,
}

/// The members of an entry. Unlike a [`Value`], it has no tree, and no copies of their names.
struct Entry<'a>(Vec<(&'a str, Value)>);

impl Call<'_> {
    /// Prints the entries that the pages of a listing have in `member`.
    pub(crate) fn print_pages(self, member: &str, table: Table) -> Outcome {
        self.print_first(None, member, table)
    }

    /// Like [`Self::print_pages`], but stops after `limit` entries.
    pub(crate) fn print_first(
        self,
        limit: Option<usize>,
        member: &str,
        mut table: Table,
    ) -> Outcome {
        let print = |Page { response, entries, count_max }| {
            let mut entries: Vec<Entry<'_>> = response.parse_text(&entries)?;
            entries.truncate(count_max);
            table.print(&entries)
        };
        pipeline(|print| self.request_pages(limit, member, print), print)
    }

    fn request_pages(
        self,
        mut left: Option<usize>,
        member: &str,
        print: &dyn Fn(Page) -> Outcome,
    ) -> Outcome {
        let mut next = Some(self);
        while let Some(call) = next {
            let mut response = call.send_with_retries()?;
            let text = response.bytes(JSON_BYTES_MAX)?;
            let members: HashMap<String, RawJson<&str>> = response.parse_text(&text)?;
            let entries = members.get(member).map_or("[]", |it| it.0).as_bytes().to_vec();
            let cursor = members.get(CURSOR).map_or("null", |it| it.0);
            let cursor: Value = response.parse_text(cursor.as_bytes())?;
            let count_max = left.unwrap_or(usize::MAX);
            if let Some(left) = &mut left {
                *left =
                    left.saturating_sub(response.parse_text::<Vec<IgnoredAny>>(&entries)?.len());
            }
            print(Page { response, entries, count_max })?;
            next = call.next_page(&json!({ CURSOR: cursor })).filter(|_| left != Some(0));
        }
        Ok(())
    }
}

impl Index<&str> for Entry<'_> {
    type Output = Value;

    fn index(&self, name: &str) -> &Value {
        self.0.iter().find(|member| member.0 == name).map_or(&Value::Null, |member| &member.1)
    }
}

impl<'de> Deserialize<'de> for Entry<'de> {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        json.deserialize_map(Self(Vec::with_capacity(MEMBERS_USUAL)))
    }
}

impl<'de> Visitor<'de> for Entry<'de> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut object: A) -> Result<Self, A::Error> {
        while let Some(member) = object.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}
