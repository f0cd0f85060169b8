//! Ed25519 signatures of webhooks, and the public keys that verify them.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use headwater_contract::Jwk;
use headwater_core::ids::WallTime;
use headwater_core::values::WebhookKey;
use ring::digest::{SHA256, digest};
use ring::signature::{Ed25519KeyPair, KeyPair as _};

pub(crate) struct SigningKey(Ed25519KeyPair);

impl SigningKey {
    pub(crate) fn new(key: &WebhookKey) -> Self {
        Self(Ed25519KeyPair::from_seed_unchecked(&key.seed.0).expect("any 32 bytes are a seed"))
    }

    /// `kid`: `ds_` and the thumbprint of the public key (RFC 7638).
    pub(crate) fn id(&self) -> String {
        let members = format!(r#"{{"crv":"Ed25519","kty":"OKP","x":"{}"}}"#, self.public_key());
        format!("ds_{}", URL_SAFE_NO_PAD.encode(digest(&SHA256, members.as_bytes())))
    }

    /// The public key as a JWK (RFC 8037).
    pub(crate) fn jwk(&self) -> Jwk {
        let (kid, x) = (self.id(), self.public_key());
        Jwk { kty: "OKP", crv: "Ed25519", alg: "EdDSA", r#use: "sig", kid, x }
    }

    /// The value of the header `Webhook-Signature`.
    pub(super) fn sign(&self, body: &[u8], now: WallTime) -> String {
        let seconds = now.0 / 1_000;
        let signature = self.0.sign(&[format!("{seconds}.").as_bytes(), body].concat());
        format!("t={seconds},kid={},ed25519={}", self.id(), URL_SAFE_NO_PAD.encode(signature))
    }

    fn public_key(&self) -> String {
        URL_SAFE_NO_PAD.encode(self.0.public_key())
    }
}

#[cfg(test)]
mod tests {
    use headwater_core::ids::NodeTime;
    use headwater_core::values::Secret;

    use super::*;

    #[test]
    fn the_example_key_of_rfc_8037_has_its_thumbprint() {
        let seed = URL_SAFE_NO_PAD.decode("nWGxne_9WmC6hEr0kuwsxERJxWl7MmkZcDusAxyuf2A").unwrap();
        let key = WebhookKey { seed: Secret(seed.try_into().unwrap()), created_at: NodeTime(0) };
        let jwk = SigningKey::new(&key).jwk();
        assert_eq!(jwk.x, "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo");
        assert_eq!(jwk.kid, "ds_kPrK_qmxVWaYVA9wwBF6Iuo3vVzz7TxHCTwXBygrS4k");
    }
}
