//! CORS and the check of hosts and origins (`protocol.md` §21): which web pages may read a
//! response, and whose requests are refused. Only the request head decides, so the result does not
//! reveal which resources exist.

use headwater_core::ids::BucketId;
use headwater_core::wire::headers::{Fields, rare};
use headwater_core::wire::path::Target;
use http::{HeaderName, HeaderValue, Method, StatusCode, header};

use super::Access;
use super::admission::principal;
use crate::config::cors::OriginDecision;
use crate::config::hosts::authority;
use crate::config::trusted_proxies::X_FORWARDED_HOST;
use crate::http::request::head::{is_get, is_read};
use crate::http::{Failure, Head, Reply, respond};

/// The relation between the page and the server, such as `same-origin`, according to the browser
/// (Fetch Metadata).
const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// The value of `Vary` for responses that depend on the origin.
const ORIGIN: HeaderValue = HeaderValue::from_static("origin");

impl Access {
    /// Adds the CORS headers to a response that has all its other headers.
    pub(crate) fn add_cors_headers(&self, head: &Head, reply: &mut Reply) {
        let (status, headers) = (reply.status(), reply.headers_mut());
        let origin = origin_of(head);
        let allowed = match (self.decision(head, origin), origin) {
            (OriginDecision::Any, _) => respond::ANY,
            (OriginDecision::This { named }, Some(origin)) => {
                headers.append(header::VARY, ORIGIN);
                // Only origins that a rule names may send cookies or client certificates.
                if named {
                    headers.insert(header::ACCESS_CONTROL_ALLOW_CREDENTIALS, respond::TRUE);
                }
                origin.clone()
            }
            (OriginDecision::This { .. }, None) | (OriginDecision::None, _) => {
                headers.append(header::VARY, ORIGIN);
                return;
            }
        };
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, allowed);
        if head.method == Method::OPTIONS {
            respond::allow(&head.headers, headers);
        }
        // Browsers send `Origin` with cross-origin requests. Responses to reads get the header in
        // any case, since a cache may give them to another page.
        if is_get(&head.method) || origin.is_some() {
            respond::expose(status, headers);
        }
    }

    /// The result of the CORS rules. Pages of allowed hosts may always read responses.
    fn decision(&self, head: &Head, origin: Option<&HeaderValue>) -> OriginDecision {
        if self.config.cors.is_open() {
            return OriginDecision::Any;
        }
        let origin = origin.and_then(|origin| origin.to_str().ok());
        let decision = self.decide_for_page(head, origin);
        let is_own = origin.is_some_and(|origin| self.is_own_page(origin));
        if is_own && decision == OriginDecision::None {
            OriginDecision::This { named: false }
        } else {
            decision
        }
    }

    fn decide_for_page(&self, head: &Head, origin: Option<&str>) -> OriginDecision {
        let conceals = self.config.auth.as_ref().is_some_and(|rules| rules.conceal);
        if conceals && principal(head).is_none() {
            // A client without a valid credential must not learn which buckets exist.
            return self.config.cors.decide_for_all(origin);
        }
        self.config.cors.decide(head.target().and_then(bucket_of).as_ref(), origin)
    }

    /// Refuses a request for a host that is not allowed, or from a page of such a host. A CORS rule
    /// can still allow the origin of the page.
    pub(crate) fn check_host_and_origin(
        &self,
        head: &Head,
        target: &Target,
    ) -> Result<(), Failure> {
        let Some(hosts) = &self.config.allowed_hosts else { return Ok(()) };
        // Browsers always send `Host`, so a request without it comes from another program.
        let is_other = |host: &&HeaderValue| !host.to_str().is_ok_and(|it| hosts.contains(it));
        // Clients send it first, so a search is faster than a lookup.
        let host = head.headers.iter().find(|(name, _)| *name == header::HOST);
        if let Some(host) = host.map(|(_, value)| value).filter(is_other).map(shown) {
            self.refused_host.call_once(|| {
                tracing::warn!(
                    "refused a request for the host {host:?}; if clients use this name, set \
                     --public-url or --allowed-hosts; further refusals are not logged"
                );
            });
            let detail = format!(
                "The server does not answer requests for {host:?}. --allowed-hosts names the hosts \
                 that it answers for: by default, localhost and the host of --public-url."
            );
            return Err(refused("HOST_NOT_ALLOWED", "Another host", detail));
        }
        let Some(origin) = origin_of(head).map(shown) else { return Ok(()) };
        // A proxy may have replaced the host of the server's own page. No page can set this header.
        let is_same_origin = head.headers.get(SEC_FETCH_SITE).is_some_and(|it| it == "same-origin");
        if is_same_origin
            || self.is_own_page(&origin)
            || self.config.cors.names(bucket_of(target).as_ref(), &origin)
        {
            return Ok(());
        }
        let detail = format!(
            "Pages of {origin:?} may not use this server. --cors names those that may, such as \
             --cors '*={origin}'."
        );
        Err(refused("ORIGIN_NOT_ALLOWED", "A page of another site", detail))
    }

    /// Refuses a write by a page that `--cors` does not name. Browsers send some writes without a
    /// preflight, and only hide the response from the page.
    pub(crate) fn check_write_origin(&self, head: &Head, target: &Target) -> Result<(), Failure> {
        if self.config.cors.is_open() || is_read(&head.method, &head.uri) {
            return Ok(());
        }
        let origin = origin_of(head).map(shown);
        if origin.as_ref().is_some_and(|origin| self.is_own_page(origin)) {
            return Ok(());
        }
        // A fork contains the data of its source, so the rule for that bucket applies, too.
        let source = Fields::of(&head.headers).fork(self.config.public_url.as_deref());
        let source = source.ok().flatten().map(|fork| fork.source.bucket());
        let refuses = |bucket: Option<&BucketId>| {
            self.config.cors.decide(bucket, origin.as_deref()) == OriginDecision::None
        };
        let is_refused = refuses(bucket_of(target).as_ref())
            || source.is_some_and(|source| refuses(Some(&source)));
        if !is_refused || !self.is_foreign(head, origin.as_deref()) {
            return Ok(());
        }
        let origin = origin.unwrap_or_default();
        let detail = format!(
            "Pages of {origin:?} may not write here: --cors has a rule that does not name them. If \
             the page is the server's own, --public-url has to say where it is."
        );
        Err(refused("ORIGIN_NOT_ALLOWED", "A page of another site", detail))
    }

    /// Whether `origin` has an allowed host, on any port. Without a list of allowed hosts this is
    /// false.
    fn is_own_page(&self, origin: &str) -> bool {
        self.config.allowed_hosts.as_ref().is_some_and(|hosts| hosts.contains_origin(origin))
    }

    /// Whether a request comes from a page of another origin than the server's own.
    fn is_foreign(&self, head: &Head, origin: Option<&str>) -> bool {
        if let Some(site) = head.headers.get(SEC_FETCH_SITE) {
            return !matches!(site.as_bytes(), b"same-origin" | b"none");
        }
        let Some(origin) = origin else { return false };
        let Some((scheme, _)) = origin.split_once("://") else { return true };
        let usual = if scheme == "https" { ":443" } else { ":80" };
        let bare = |host: &str| host.strip_suffix(usual).unwrap_or(host).to_ascii_lowercase();
        let page = authority(origin).map(bare);
        let forwarded = head.headers.get_all(X_FORWARDED_HOST).iter().map(shown);
        let asked = head.headers.get(header::HOST).map(shown).into_iter().chain(forwarded);
        let public = self.config.public_url.as_deref().and_then(authority).map(bare);
        let mut own = asked
            .flat_map(|hosts| hosts.split(',').map(|host| bare(host.trim())).collect::<Vec<_>>());
        public != page && !own.any(|host| Some(host) == page)
    }
}

fn origin_of(head: &Head) -> Option<&HeaderValue> {
    rare(&head.headers, &header::ORIGIN)?.next()
}

/// The value of a header as text. Bytes that are not UTF-8 are replaced.
fn shown(value: &HeaderValue) -> String {
    String::from_utf8_lossy(value.as_bytes()).into_owned()
}

fn refused(code: &'static str, title: &'static str, detail: String) -> Failure {
    Failure::problem(StatusCode::FORBIDDEN, code, title, detail)
}

/// The bucket whose CORS rule applies. `None` for the server itself.
fn bucket_of(target: &Target) -> Option<BucketId> {
    match target {
        Target::Stream { name, .. } => Some(name.bucket()),
        Target::Bucket { bucket, .. }
        | Target::Listing { bucket, .. }
        | Target::BucketResource { bucket, .. } => Some(bucket.clone()),
        Target::Subscription { name, .. } => Some(name.bucket().clone()),
        Target::SubscriptionApi(_) => Some(BucketId::base()),
        Target::Operational(rest) => (rest == "streams").then(BucketId::base),
        Target::Root => None,
    }
}
