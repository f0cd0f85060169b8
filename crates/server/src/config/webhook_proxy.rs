//! The value of `--webhook-proxy`.

use headwater_core::webhook_url::WebhookUrl;
use http::{HeaderMap, HeaderValue, header};

/// An HTTP proxy through which all webhooks leave.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WebhookProxy {
    pub(crate) url: WebhookUrl,
    /// Marked as sensitive, so `Debug` omits it.
    credentials: Option<HeaderValue>,
}

impl WebhookProxy {
    /// Parses a URL in the form that `HTTPS_PROXY` has for object stores.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let proxy = headwater_connector::parse_proxy(text)
            .ok_or("expected http[s]://[USER:PASSWORD@]HOST[:PORT]")?;
        let url = WebhookUrl::parse(&proxy.uri().to_string())?;
        Ok(Self { url, credentials: proxy.basic_auth().cloned() })
    }

    /// Adds the credentials to a request that the proxy reads.
    pub(crate) fn authorize(&self, headers: &mut HeaderMap) {
        if let Some(credentials) = &self.credentials {
            headers.insert(header::PROXY_AUTHORIZATION, credentials.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_decoded_and_never_printed() {
        let proxy = WebhookProxy::parse("me:p%40ss@[::1]:3128").unwrap();
        assert_eq!(proxy.url.as_str(), "http://[::1]:3128/");
        assert!(!format!("{proxy:?}").contains("bWU6cEBzcw"));
        assert_eq!(proxy.credentials.unwrap(), "Basic bWU6cEBzcw==");
    }

    #[test]
    fn other_urls_are_refused() {
        for text in ["", "socks5://localhost", "localhost/path", "localhost:0", "localhost:99999"] {
            assert!(WebhookProxy::parse(text).is_err(), "{text}");
        }
    }
}
