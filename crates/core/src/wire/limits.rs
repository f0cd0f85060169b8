//! The JSON of `/-/limits/{bucket}` (`protocol.md` §29).

use serde_json::{Map, Value};

use crate::invalid::{Invalid, code, shown};
use crate::json::bounded;
use crate::limits::{Limit, LimitChanges};

/// The members of a response that are not limits. They are ignored in a request, so that a client
/// can send a response back.
const READ_ONLY: [&str; 2] = ["bucket_id", "defaults"];

/// Parses the body of `PUT` or `PATCH`.
pub fn parse(body: &[u8]) -> Result<LimitChanges, Invalid> {
    let members: Map<String, Value> = bounded::from_slice(body).map_err(|_error| {
        invalid(r#"the body must be a JSON object, such as {"max_streams":1000}"#.into())
    })?;
    let limits = members.iter().filter(|(name, _)| !READ_ONLY.contains(&name.as_str()));
    limits.map(|(name, value)| change(name, value)).collect()
}

fn change(name: &str, value: &Value) -> Result<(Limit, Option<u64>), Invalid> {
    let Some(limit) = Limit::ALL.into_iter().find(|limit| limit.name() == name) else {
        let known = Limit::ALL.map(Limit::name).join(", ");
        return Err(invalid(format!("unknown member {}; the limits are {known}", shown(name))));
    };
    let (min, max) = limit.bounds().into_inner();
    match value.as_u64() {
        Some(number) if (min..=max).contains(&number) => Ok((limit, Some(number))),
        _ if value.is_null() => Ok((limit, None)),
        _ => Err(invalid(format!(
            "{name} must be an integer from {min} to {max}, or null for the default, got {}",
            value.as_str().map_or_else(|| shown(value.to_string()), shown)
        ))),
    }
}

fn invalid(detail: String) -> Invalid {
    Invalid::new(code::INVALID_REQUEST, detail)
}
