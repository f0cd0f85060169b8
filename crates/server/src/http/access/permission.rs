//! The permission that a route requires, and its subject in a request.

use headwater_core::access::{Action, Subject};
use headwater_core::ids::BucketId;
use headwater_core::wire::changes::{ChangesQuery, Selection};
use headwater_core::wire::path::Target;
use headwater_core::wire::query::ListingQuery;

use crate::http::Failure;
use crate::http::response::respond::nothing_here;

/// The permission that a route requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Permission {
    /// None: no credential is needed.
    Nothing,
    /// An action on the server itself.
    Node(Action),
    /// To administer the server, unless the metrics are public.
    Metrics,
    /// An action on the bucket in the path.
    Bucket(Action),
    /// An action on some stream of the bucket in the path. The handler checks each stream.
    Within(Action),
    /// To read all streams of the bucket in the path.
    AllStreams,
    /// To read the listed streams.
    Listing,
    /// To read the streams that the query of a change feed selects.
    Changes,
    /// To manage the subscription in the path, or the listed ones.
    Subscribe,
    /// The handler checks the token of a wake, or the permission for a stream in the body. Limits
    /// apply, unlike with `Nothing`.
    ByHandler,
    /// No credential, but limits apply.
    Public,
    /// A valid credential, whatever its scopes are, or none.
    AnyCredential,
    /// An action on the stream in the path.
    Stream(Action),
    /// To publish a snapshot on the stream in the path, and to discard history if the request does.
    Publish,
}

impl Permission {
    /// The bucket whose shares a permitted request uses. The operator's routes use none, so that a
    /// restore does not depend on the customer's load.
    #[inline]
    pub(crate) fn charged_bucket(self, target: &Target) -> Option<&str> {
        target.bucket().filter(|_| !matches!(self, Self::Node(_)))
    }

    /// The object and the action to check; `None` if no permission is needed. `query` is the query
    /// of the request: a listing needs the permission for what it lists.
    pub(crate) fn check<T>(
        self,
        target: &Target,
        query: Option<&str>,
        check: impl FnOnce(Action, Subject<'_>) -> Result<T, Failure>,
    ) -> Result<Option<T>, Failure> {
        let base = BucketId::base();
        let (action, subject) = match (self, target) {
            (
                Self::Nothing
                | Self::Public
                | Self::AnyCredential
                | Self::ByHandler
                | Self::Within(_),
                _,
            ) => {
                return Ok(None);
            }
            (Self::Node(action), _) => (action, Subject::Node),
            (Self::Metrics, _) => (Action::Admin, Subject::Node),
            (
                Self::Bucket(action),
                Target::Bucket { bucket, .. } | Target::BucketResource { bucket, .. },
            ) => (action, Subject::Bucket(bucket)),
            (Self::Stream(action), Target::Stream { name, .. }) => (action, Subject::Stream(name)),
            (Self::Publish, Target::Stream { surface, name, .. }) => {
                let discards = surface.publish_discards();
                let action = if discards { Action::Snapshot } else { Action::Publish };
                (action, Subject::Stream(name))
            }
            (Self::AllStreams, Target::BucketResource { bucket, .. }) => {
                (Action::Read, Subject::Listing(bucket, ""))
            }
            (Self::Listing, target) => {
                let bucket = match target {
                    Target::Listing { bucket, .. } => bucket,
                    _ => &base,
                };
                let query = ListingQuery::parse(query)?;
                return check(Action::Read, Subject::Listing(bucket, &query.prefix)).map(Some);
            }
            (Self::Changes, Target::BucketResource { bucket, .. }) => {
                let query = ChangesQuery::parse(bucket, query)?;
                let subject = match &query.selection {
                    Selection::Prefix(prefix) => Subject::Listing(bucket, prefix),
                    // The handler checks the other streams.
                    Selection::Streams(names) => {
                        names.first().map_or(Subject::Bucket(bucket), Subject::Stream)
                    }
                };
                return check(Action::Read, subject).map(Some);
            }
            (Self::Subscribe, Target::Subscription { name, .. }) => {
                (Action::Subscribe, Subject::Listing(name.bucket(), name.id()))
            }
            (Self::Subscribe, Target::BucketResource { bucket, .. }) => {
                let query = ListingQuery::parse(query)?;
                return check(Action::Subscribe, Subject::Listing(bucket, &query.prefix)).map(Some);
            }
            // A route whose permission names something that its path lacks is always refused.
            _ => return Err(nothing_here()),
        };
        check(action, subject).map(Some)
    }
}
