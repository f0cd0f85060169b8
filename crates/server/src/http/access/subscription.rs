//! What a credential must be allowed to read, to learn about a subscription.

use headwater_core::access::{Action, Subject};
use headwater_core::ids::SubscriptionName;
use headwater_core::values::SubscriptionConfig;
use headwater_engine::Engine;

use crate::auth::Principal;

/// Whether the metadata of a stream may name a subscription. This omits links that were added
/// later, which may be millions: the id reveals nothing about them.
pub(crate) fn may_name(
    engine: &Engine,
    principal: Option<&Principal>,
    name: &SubscriptionName,
) -> bool {
    let Some(principal) = principal else { return true };
    let may = |action, subject: Subject<'_>| principal.has_own(action, subject);
    let definition = engine.subscriptions.with(name, |found| found.definition.clone());
    may(Action::Subscribe, Subject::Listing(name.bucket(), name.id()))
        && definition.is_ok_and(|it| subjects(name, &it.config).all(|it| may(Action::Read, it)))
}

/// What a configuration can link.
pub(crate) fn subjects<'a>(
    name: &'a SubscriptionName,
    config: &'a SubscriptionConfig,
) -> impl Iterator<Item = Subject<'a>> {
    let pattern = config.pattern.iter().map(|glob| Subject::Listing(name.bucket(), glob.prefix()));
    pattern.chain(config.streams.iter().map(Subject::Stream))
}
