//! Who may see a subscription. The routes require the action `subscribe`. A subscription reveals
//! the names and tails of its streams, so each route that shows one also requires `read` on those.

use headwater_core::access::{Action, Subject};
use headwater_core::ids::{StreamName, SubscriptionName};
use headwater_core::values::SubscriptionConfig;
use headwater_core::wire::subscription::STREAMS_MAX;
use headwater_engine::SubscriptionStatus;
use http::request::Parts;

use crate::auth::Principal;
use crate::http::App;
use crate::http::access::admission::principal;
use crate::http::response::respond::Failure;

impl App {
    /// A subscription, if the credential may see it.
    pub(super) async fn visible_subscription(
        &self,
        head: &Parts,
        name: &SubscriptionName,
    ) -> Result<SubscriptionStatus, Failure> {
        let status = self.or_refuse(self.engine.subscription_now(name)).await?;
        self.check_all(head, &status, |subject| self.check(head, Action::Read, subject)).await?;
        Ok(status)
    }

    /// The same check for a listing, which omits a subscription instead of refusing the request.
    pub(super) async fn may_see(&self, head: &Parts, status: &SubscriptionStatus) -> bool {
        let Some(principal) = principal(head) else { return true };
        self.check_all(head, status, |subject| principal.check(Action::Read, subject)).await.is_ok()
    }

    /// Whether the metadata of a stream may name a subscription. This omits links that were added
    /// later, which may be millions: the id reveals nothing about them.
    pub(in crate::http) fn may_name(
        &self,
        principal: Option<&Principal>,
        name: &SubscriptionName,
    ) -> bool {
        let Some(principal) = principal else { return true };
        let may = |action, subject: Subject<'_>| principal.check(action, subject).is_ok();
        let definition = self.engine.with_subscription(name, |found| found.definition.clone());
        may(Action::Subscribe, Subject::Listing(name.bucket(), name.id()))
            && definition.is_ok_and(|it| subjects(name, &it.config).all(|it| may(Action::Read, it)))
    }

    /// Calls `check` for all that a subscription links or can link.
    async fn check_all<E>(
        &self,
        head: &Parts,
        SubscriptionStatus { name, definition, .. }: &SubscriptionStatus,
        check: impl Fn(Subject<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let bucket = Subject::Listing(name.bucket(), "");
        if principal(head).is_none_or(|principal| principal.check(Action::Read, bucket).is_ok()) {
            return Ok(());
        }
        subjects(name, &definition.config).try_for_each(&check)?;
        let mut links = self.engine.explicit_links_now(name, None, STREAMS_MAX);
        while !links.is_empty() {
            links.iter().map(Subject::Stream).try_for_each(&check)?;
            links = self.engine.explicit_links_now(name, links.last(), STREAMS_MAX);
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// Checks that the credential may read all streams that a configuration can link.
    pub(super) fn check_config(
        &self,
        head: &Parts,
        name: &SubscriptionName,
        config: &SubscriptionConfig,
    ) -> Result<(), Failure> {
        subjects(name, config).try_for_each(|subject| self.check(head, Action::Read, subject))
    }

    pub(super) fn check_streams<'a>(
        &self,
        head: &Parts,
        names: impl IntoIterator<Item = &'a StreamName>,
    ) -> Result<(), Failure> {
        names.into_iter().try_for_each(|name| self.check(head, Action::Read, Subject::Stream(name)))
    }
}

/// What a configuration can link.
fn subjects<'a>(
    name: &'a SubscriptionName,
    config: &'a SubscriptionConfig,
) -> impl Iterator<Item = Subject<'a>> {
    let pattern = config.pattern.iter().map(|glob| Subject::Listing(name.bucket(), glob.prefix()));
    pattern.chain(config.streams.iter().map(Subject::Stream))
}
