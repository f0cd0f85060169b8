//! Conditions on the claims of a JWT (`--jwt-require`).

use std::fmt;

use serde_json::Value;

/// A value that a claim must have, or must not have.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClaimCondition {
    pub(crate) claim: String,
    pub(crate) value: String,
    pub(crate) is_negated: bool,
}

impl fmt::Display for ClaimCondition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}={}", self.claim, if self.is_negated { "!" } else { "" }, self.value)
    }
}

impl ClaimCondition {
    /// Parses `CLAIM=VALUE` or `CLAIM!=VALUE`.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        const FORMAT: &str =
            "expected CLAIM=VALUE or CLAIM!=VALUE, without spaces around the = sign";
        let (before, value) = text.split_once('=').ok_or(FORMAT)?;
        let claim = before.strip_suffix('!').unwrap_or(before);
        // After a typing error such as `sts != pending`, the condition would admit every token.
        let is_plain = |part: &str| !part.is_empty() && part.trim() == part;
        if !is_plain(claim) || !is_plain(value) || value.starts_with('=') {
            return Err(FORMAT);
        }
        Ok(Self { claim: claim.into(), value: value.into(), is_negated: claim != before })
    }

    /// The name of the claim.
    pub(super) fn claim(&self) -> &str {
        &self.claim
    }

    /// Whether the condition holds for a token in which the claim has the value `found`.
    pub(super) fn holds(&self, found: Option<&Value>) -> bool {
        found.is_some_and(|found| self.is_in(found)) != self.is_negated
    }

    fn is_in(&self, found: &Value) -> bool {
        match found {
            Value::String(text) => *text == self.value,
            Value::Bool(flag) => self.value.parse() == Ok(*flag),
            Value::Number(number) => self.value.parse::<f64>().ok() == number.as_f64(),
            Value::Array(elements) => elements.iter().any(|element| self.is_in(element)),
            Value::Null | Value::Object(_) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_negated_condition_holds_exactly_if_the_plain_one_does_not() {
        for (value, found, is_equal) in [
            ("pending", Some(json!("pending")), true),
            ("pending", Some(json!("active")), false),
            ("pending", Some(json!(["active", "pending"])), true),
            ("pending", Some(json!({ "pending": true })), false),
            ("pending", Some(Value::Null), false),
            ("pending", None, false),
            ("true", Some(json!(true)), true),
            ("true", Some(json!(false)), false),
            ("2", Some(json!(2)), true),
            ("a=b c", Some(json!("a=b c")), true),
        ] {
            let holds = |operator: &str| {
                ClaimCondition::parse(&format!("c{operator}{value}")).unwrap().holds(found.as_ref())
            };
            assert_eq!([holds("="), holds("!=")], [is_equal, !is_equal], "{value} in {found:?}");
        }
    }

    #[test]
    fn a_mistyped_condition_is_refused() {
        for text in ["", "sts", "sts=", "=a", "!=a", "sts != a", "sts!= a", "sts==a", "sts!==a"] {
            assert!(ClaimCondition::parse(text).is_err(), "{text}");
        }
    }
}
