//! JSON that goes into a response as it is stored.

use serde::ser::SerializeStruct as _;
use serde::{Serialize, Serializer};

/// `serde_json` writes the only field of a struct with this name without quotes.
const RAW_VALUE: &str = "$serde_json::private::RawValue";

/// The text of one valid JSON value. `serde_json`'s own type for this, `RawValue`, refuses any
/// value with a member of that name, and users choose the names in JSON.
pub struct JsonText(pub String);

impl Serialize for JsonText {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut raw = serializer.serialize_struct(RAW_VALUE, 1)?;
        raw.serialize_field(RAW_VALUE, &self.0)?;
        raw.end()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_value_keeps_its_text() {
        for text in [r#"{"a": 1e999, "b": "\ud83d"}"#, r#"{"$serde_json::private::RawValue":"2"}"#]
        {
            let written = serde_json::to_string(&[JsonText(text.to_owned())]).unwrap();
            assert_eq!(written, format!("[{text}]"));
        }
    }
}
