//! Changes some members of a JSON object. Names and values keep their text.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};

use super::RawJson;
use super::equal::equal;

/// The text of each name and value, in the order of the object.
struct Members<'a>(Vec<(&'a str, &'a str)>);

/// `object` with the top-level members of `changes`, of which `null` removes one. Of members with
/// the same name, the last one counts. `None` if that has the same meaning as `object`.
pub(crate) fn merge(object: &[u8], changes: &[u8]) -> serde_json::Result<Option<String>> {
    let (mut members, mut places) = by_name(object)?;
    let (changes, changed_places) = by_name(changes)?;
    let mut changed_places = Vec::from_iter(changed_places);
    changed_places.sort_unstable_by_key(|(_, place)| *place);
    let mut differs = false;
    for (name, place) in changed_places {
        let change = changes[place].filter(|(_, value)| *value != "null");
        let place = *places.entry(name).or_insert_with(|| {
            members.push(None);
            members.len() - 1
        });
        let is_same = match (members[place], change) {
            (Some((_, old)), Some((_, new))) => equal(old.as_bytes(), new.as_bytes()),
            (old, new) => old.is_none() && new.is_none(),
        };
        if !is_same {
            (members[place], differs) = (change, true);
        }
    }
    Ok(differs.then(|| {
        let texts = members.iter().flatten().map(|(name, value)| [*name, *value].join(":"));
        format!("{{{}}}", texts.collect::<Vec<_>>().join(","))
    }))
}

type Places<'a> = (Vec<Option<(&'a str, &'a str)>>, BTreeMap<Bytes, usize>);

/// The members that count, and the place of each by its decoded name. As `Bytes`, a name may have
/// half of a surrogate pair.
fn by_name(object: &[u8]) -> serde_json::Result<Places<'_>> {
    let Members(all) = serde_json::from_slice(object)?;
    let (mut members, mut places) = (Vec::with_capacity(all.len()), BTreeMap::new());
    for (name, value) in all {
        if let Some(earlier) = places.insert(serde_json::from_str(name)?, members.len()) {
            members[earlier] = None;
        }
        members.push(Some((name, value)));
    }
    Ok((members, places))
}

impl<'de> Deserialize<'de> for Members<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Members<'de> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut object: A) -> Result<Self, A::Error> {
        while let Some((RawJson(name), RawJson(value))) = object.next_entry()? {
            self.0.push((name, value));
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn only_the_named_members_change_and_all_keep_their_text() {
        let cases = [
            ("{}", r#"{"a":1}"#, Some(r#"{"a":1}"#)),
            (
                r#"{ "a" : 1e999, "b": [ 2 ] }"#,
                r#"{"c":3,"a":0}"#,
                Some(r#"{"a":0,"b":[ 2 ],"c":3}"#),
            ),
            (r#"{"a":{"x":1}}"#, r#"{"a":{"y":null}}"#, Some(r#"{"a":{"y":null}}"#)),
            (r#"{"a":1,"a":2}"#, r#"{"\u0061":null}"#, Some("{}")),
            (r#"{"a":null}"#, r#"{"a":null}"#, Some("{}")),
            (r#"{"\ud800":1}"#, r#"{"b":"\ud800"}"#, Some(r#"{"\ud800":1,"b":"\ud800"}"#)),
            (
                r#"{"$serde_json::private::RawValue":1}"#,
                r#"{"a":1}"#,
                Some(r#"{"$serde_json::private::RawValue":1,"a":1}"#),
            ),
            (r#"{"a":100}"#, r#"{"a":5,"a":1e2,"b":null}"#, None),
            (r#"{"a":1}"#, "{}", None),
        ];
        for (object, changes, expected) in cases {
            let merged = merge(object.as_bytes(), changes.as_bytes()).unwrap();
            assert_eq!(merged.as_deref(), expected, "{object} {changes}");
        }
    }

    fn object() -> impl Strategy<Value = BTreeMap<String, Option<u8>>> {
        prop::collection::btree_map("[abc\"é]", prop::option::of(0..3_u8), 0..4)
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn a_merge_equals_that_of_maps(before in object(), changes in object()) {
            let mut after = before.clone();
            after.extend(changes.clone());
            after.retain(|name, value| value.is_some() || !changes.contains_key(name));
            let [before_text, changes] = [&before, &changes].map(|it| json!(it).to_string());
            let merged = merge(before_text.as_bytes(), changes.as_bytes())?;
            let merged = merged.map(|text| serde_json::from_str::<Value>(&text)).transpose()?;
            prop_assert_eq!(merged, (after != before).then(|| json!(after)));
        }
    }
}
