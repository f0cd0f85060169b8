//! Differences between the namespace of a source and that of its copy.

use headwater_client::escape;
use headwater_contract::member;

use super::{Names, Summary};
use crate::address::BaseUrl;
use crate::client::selection::Namespace;
use crate::client::{Client, bucket, retry};
use crate::failure::hint::shell;
use crate::text::printable;

/// What a namespace has besides streams.
pub(crate) struct NamespaceSettings {
    pub(crate) namespace: Namespace,
    pub(crate) default_rule: Option<String>,
    /// Their ids. `None` if they cannot be listed, for example without the scope `subscribe`.
    pub(crate) subscriptions: Option<Vec<String>>,
    /// The ids of the pools that have alarms, and how many.
    pub(crate) alarms: Vec<(String, u64)>,
}

impl NamespaceSettings {
    pub(crate) fn read(client: &Client, namespace: Namespace) -> Self {
        let default_rule = match &namespace {
            Namespace::Base => None,
            Namespace::Bucket(name) => {
                retry::repeatable(|| bucket::default_rule(client, name)).ok().flatten()
            }
        };
        let (mut ids, mut alarms) = (Vec::new(), Vec::new());
        let listing = namespace.subscriptions(client);
        let listed = listing.each_page(member!(SubscriptionListing.subscriptions), |entries| {
            for entry in entries {
                let id = entry[member!(SubscriptionEntry.subscription_id)].as_str();
                let count = entry[member!(SubscriptionEntry.alarms)].as_u64().filter(|it| *it > 0);
                ids.extend(id.map(str::to_owned));
                alarms.extend(id.map(str::to_owned).zip(count));
            }
            Ok(())
        });
        Self { namespace, default_rule, subscriptions: listed.ok().map(|_| ids), alarms }
    }
}

impl Summary {
    /// Names the command that copies each subscription of an import's source, and its alarms. An
    /// import copies none, because the alarms of a copy for testing would ring too.
    pub(crate) fn note_subscriptions(
        &mut self,
        url: &BaseUrl,
        from: &NamespaceSettings,
        to: &Namespace,
    ) {
        let NamespaceSettings { namespace, subscriptions, alarms, .. } = from;
        let renamed = if namespace == to { String::new() } else { format!(" --as {to}") };
        let path = namespace.to_string();
        let command = |id: &str| {
            let source = url.join(&format!("/{}/{}", path.trim_start_matches('/'), escape(id)));
            format!("`headwater subscription copy {}{renamed}`", shell(&source))
        };
        if let Some(first) = subscriptions.iter().flatten().next() {
            self.notes.insert(format!(
                "to move the subscriptions of {namespace}, copy each after the last import: {}",
                command(first)
            ));
        }
        for (id, count) in alarms {
            let (name, noun) = (printable(id), if *count == 1 { "alarm" } else { "alarms" });
            self.notes.insert(format!(
                "the pool {name} has {count} {noun}, which {} copies",
                command(id)
            ));
        }
    }

    /// Adds the differences between two namespaces. Other servers and plain files are `None`.
    pub(crate) fn compare(
        &mut self,
        source: Option<&NamespaceSettings>,
        target: Option<&NamespaceSettings>,
    ) {
        if let Some(NamespaceSettings { namespace, subscriptions, .. }) = source {
            let ids = subscriptions.as_deref().map_or(Some("cannot list them".to_owned()), list);
            self.notes.extend(ids.map(|ids| {
                format!("the subscriptions and alarms of {namespace} are not copied: {ids}")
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
