//! The parser of the messages of scope streams, and the templates that name these streams.

use headwater_core::access::{Action, Scope, ScopeList, ScopeStreamTemplate, Subject};
use headwater_core::ids::{BucketId, StreamName};
use serde_json::json;

/// Bounds the time for all pairs.
const SCOPES_MAX: usize = 16;

/// Input: a template on the first line, the value of all claims on the second, and a message.
pub(crate) fn run(data: &[u8]) {
    let mut parts = data.splitn(3, |byte| *byte == b'\n');
    let [template, value] = [(); 2].map(|()| String::from_utf8_lossy(parts.next().unwrap_or(&[])));
    let message = parts.next().unwrap_or(&[]);
    let name = ScopeStreamTemplate::parse(&template).ok().and_then(|template| {
        let name = template.expand(|_| Some(&value))?;
        assert!(template.can_name(&name), "{template} does not protect {name:?}");
        assert!(template.can_be_in(name.bucket_str()) && template.overlaps(&template));
        Some(name)
    });
    let bucket = name.map_or_else(BucketId::base, |name| name.bucket());
    let Ok(list) = ScopeList::parse(&bucket, message) else { return };

    let scopes = list.scopes();
    let texts: Vec<_> = scopes.iter().map(Scope::to_string).collect();
    let again = ScopeList::parse(&bucket, json!({ "scopes": texts }).to_string().as_bytes());
    // Percent-encoding can make the message too long.
    assert!(again.is_err() || again.is_ok_and(|again| again.scopes() == scopes));
    for text in texts.iter().take(SCOPES_MAX) {
        let pattern = text.split(['*', ':']).next().unwrap_or_default();
        let names = [pattern.to_owned(), format!("{pattern}/a"), format!("{pattern}a")];
        for name in names.iter().filter_map(|name| StreamName::from_stored(name)) {
            agrees(&list, &scopes, &bucket, Subject::Stream(&name));
            agrees(&list, &scopes, &bucket, Subject::Listing(&bucket, name.local()));
        }
    }
    agrees(&list, &scopes, &bucket, Subject::Bucket(&bucket));
    agrees(&list, &scopes, &bucket, Subject::Node);
}

fn agrees(list: &ScopeList, scopes: &[Scope], bucket: &BucketId, subject: Subject<'_>) {
    for action in Action::ALL {
        let is_allowed = list.allow(action, subject);
        assert_eq!(is_allowed, scopes.iter().any(|scope| scope.allows(action, subject)));
        let may_hold = action.can_be_listed() && subject.bucket_str() == Some(bucket.as_str());
        assert!(may_hold || !is_allowed, "a list allows {action} on {subject:?}");
    }
}
