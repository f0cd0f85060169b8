//! Differences between the namespace of a source and that of its copy.

use headwater_contract::member;

use super::{Names, Summary};
use crate::client::selection::Namespace;
use crate::client::{Client, bucket, retry};

/// What a namespace has besides streams.
pub(crate) struct NamespaceSettings {
    pub(crate) namespace: Namespace,
    pub(crate) default_rule: Option<String>,
    /// Their ids. `None` if they cannot be listed, for example without the scope `subscribe`.
    pub(crate) subscriptions: Option<Vec<String>>,
}

impl NamespaceSettings {
    pub(crate) fn read(client: &Client, namespace: Namespace) -> Self {
        let default_rule = match &namespace {
            Namespace::Base => None,
            Namespace::Bucket(name) => {
                retry::repeatable(|| bucket::default_rule(client, name)).ok().flatten()
            }
        };
        Self { default_rule, subscriptions: subscriptions(client, &namespace), namespace }
    }
}

fn subscriptions(client: &Client, namespace: &Namespace) -> Option<Vec<String>> {
    let mut ids = Vec::new();
    let (listing, id) =
        (namespace.subscriptions(client), member!(SubscriptionEntry.subscription_id));
    let listed = listing.each_page(member!(SubscriptionListing.subscriptions), |entries| {
        let page = entries.iter().filter_map(|entry| entry[id].as_str());
        ids.extend(page.map(str::to_owned));
        Ok(())
    });
    listed.ok().map(|_| ids)
}

impl Summary {
    /// Adds the differences between two namespaces. Other servers and plain files are `None`.
    pub(crate) fn compare(
        &mut self,
        source: Option<&NamespaceSettings>,
        target: Option<&NamespaceSettings>,
    ) {
        if let Some(NamespaceSettings { namespace, subscriptions, .. }) = source {
            let ids = subscriptions.as_deref().map_or(Some("cannot list them".to_owned()), list);
            self.notes.extend(ids.map(|ids| {
                format!("the subscriptions of {namespace} and their cursors are not copied: {ids}")
            }));
        }
        if let Some(NamespaceSettings { namespace, subscriptions: Some(ids), .. }) = target {
            self.notes.extend(list(ids).map(|ids| {
                format!("subscriptions of {namespace} that link a copy get its messages: {ids}")
            }));
        }
        let (old, new) = (default_rule(source), default_rule(target));
        if old != new {
            self.notes.extend(source.zip(old).map(
                |(NamespaceSettings { namespace, .. }, rule)| {
                    format!("the default retention rule of {namespace} is not copied: {rule}")
                },
            ));
            self.notes.extend(target.zip(new).map(
                |(NamespaceSettings { namespace, .. }, rule)| {
                    format!("copies do not get the default retention rule of {namespace}: {rule}")
                },
            ));
        }
    }
}

fn list(ids: &[String]) -> Option<String> {
    (!ids.is_empty()).then(|| Names::from_iter(ids).text())
}

fn default_rule(settings: Option<&NamespaceSettings>) -> Option<&str> {
    settings?.default_rule.as_deref()
}
