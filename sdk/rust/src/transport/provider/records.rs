//! Seals and opens records: those of TLS 1.3 (RFC 8446, section 5.2), and those of TLS 1.2 with
//! AES-GCM (RFC 5288).

use ring::aead::{self, Aad, LessSafeKey, MAX_TAG_LEN as TAG_BYTES, UnboundKey};
use tokio_rustls::rustls::crypto::cipher::{
    AeadKey, InboundOpaqueMessage, InboundPlainMessage, Iv, KeyBlockShape, MessageDecrypter,
    MessageEncrypter, NONCE_LEN, Nonce, OutboundOpaqueMessage, OutboundPlainMessage,
    PrefixedPayload, Tls12AeadAlgorithm, Tls13AeadAlgorithm, UnsupportedOperationError,
    make_tls12_aad, make_tls13_aad,
};
use tokio_rustls::rustls::{ConnectionTrafficSecrets, ContentType, Error, ProtocolVersion};

/// In TLS 1.2, a nonce is a salt from the handshake, and the bytes with which its record begins.
const SALT_BYTES: usize = 4;
const EXPLICIT_BYTES: usize = NONCE_LEN - SALT_BYTES;
const MAX_PLAIN_BYTES: usize = 1 << 14;

type Secrets = Result<ConnectionTrafficSecrets, UnsupportedOperationError>;

pub(super) struct Cipher(pub(super) &'static aead::Algorithm);

impl Cipher {
    fn key(&self, key: &AeadKey, iv: Iv) -> Key {
        let key = UnboundKey::new(self.0, key.as_ref()).expect("rustls derives `key_len` bytes");
        Key { key: LessSafeKey::new(key), iv }
    }
}

/// The key of one direction.
struct Key {
    key: LessSafeKey,
    iv: Iv,
}

impl Key {
    /// Encrypts `record` from `start` on, and appends its tag.
    fn seal(
        &self,
        nonce: &Nonce,
        aad: &[u8],
        record: &mut PrefixedPayload,
        start: usize,
    ) -> Result<(), Error> {
        let (nonce, plain) =
            (aead::Nonce::assume_unique_for_key(nonce.0), &mut record.as_mut()[start..]);
        let tag = self.key.seal_in_place_separate_tag(nonce, Aad::from(aad), plain);
        record.extend_from_slice(tag.map_err(|_unspecified| Error::EncryptError)?.as_ref());
        Ok(())
    }

    /// Checks the tag at the end of `sealed`, decrypts the rest, and returns the length of that.
    fn open(&self, nonce: &Nonce, aad: &[u8], sealed: &mut [u8]) -> Result<usize, Error> {
        let nonce = aead::Nonce::assume_unique_for_key(nonce.0);
        let plain = self.key.open_in_place(nonce, Aad::from(aad), sealed);
        plain.map(|plain| plain.len()).map_err(|_unspecified| Error::DecryptError)
    }
}

impl Tls13AeadAlgorithm for Cipher {
    fn encrypter(&self, key: AeadKey, iv: Iv) -> Box<dyn MessageEncrypter> {
        Box::new(Tls13(self.key(&key, iv)))
    }

    fn decrypter(&self, key: AeadKey, iv: Iv) -> Box<dyn MessageDecrypter> {
        Box::new(Tls13(self.key(&key, iv)))
    }

    fn key_len(&self) -> usize {
        self.0.key_len()
    }

    fn extract_keys(&self, _: AeadKey, _: Iv) -> Secrets {
        Err(UnsupportedOperationError)
    }
}

struct Tls13(Key);

impl MessageEncrypter for Tls13 {
    fn encrypt(
        &mut self,
        plain: OutboundPlainMessage<'_>,
        seq: u64,
    ) -> Result<OutboundOpaqueMessage, Error> {
        let length = self.encrypted_payload_len(plain.payload.len());
        let mut record = PrefixedPayload::with_capacity(length);
        record.extend_from_chunks(&plain.payload);
        record.extend_from_slice(&[u8::from(plain.typ)]);
        self.0.seal(&Nonce::new(&self.0.iv, seq), &make_tls13_aad(length), &mut record, 0)?;
        Ok(OutboundOpaqueMessage::new(
            ContentType::ApplicationData,
            ProtocolVersion::TLSv1_2,
            record,
        ))
    }

    fn encrypted_payload_len(&self, plain_bytes: usize) -> usize {
        plain_bytes + size_of::<u8>() + TAG_BYTES
    }
}

impl MessageDecrypter for Tls13 {
    fn decrypt<'a>(
        &mut self,
        mut record: InboundOpaqueMessage<'a>,
        seq: u64,
    ) -> Result<InboundPlainMessage<'a>, Error> {
        let aad = make_tls13_aad(record.payload.len());
        let length = self.0.open(&Nonce::new(&self.0.iv, seq), &aad, &mut record.payload)?;
        record.payload.truncate(length);
        record.into_tls13_unpadded_message()
    }
}

impl Tls12AeadAlgorithm for Cipher {
    fn encrypter(&self, key: AeadKey, salt: &[u8], explicit: &[u8]) -> Box<dyn MessageEncrypter> {
        Box::new(Tls12(self.key(&key, Iv::copy(&[salt, explicit].concat()))))
    }

    fn decrypter(&self, key: AeadKey, salt: &[u8]) -> Box<dyn MessageDecrypter> {
        Box::new(Tls12(self.key(&key, Iv::copy(&[salt, &[0; EXPLICIT_BYTES]].concat()))))
    }

    fn key_block_shape(&self) -> KeyBlockShape {
        KeyBlockShape {
            enc_key_len: self.0.key_len(),
            fixed_iv_len: SALT_BYTES,
            explicit_nonce_len: EXPLICIT_BYTES,
        }
    }

    fn extract_keys(&self, _: AeadKey, _: &[u8], _: &[u8]) -> Secrets {
        Err(UnsupportedOperationError)
    }
}

struct Tls12(Key);

impl MessageEncrypter for Tls12 {
    fn encrypt(
        &mut self,
        plain: OutboundPlainMessage<'_>,
        seq: u64,
    ) -> Result<OutboundOpaqueMessage, Error> {
        let (nonce, length) = (Nonce::new(&self.0.iv, seq), plain.payload.len());
        let mut record = PrefixedPayload::with_capacity(self.encrypted_payload_len(length));
        record.extend_from_slice(&nonce.0[SALT_BYTES..]);
        record.extend_from_chunks(&plain.payload);
        let aad = make_tls12_aad(seq, plain.typ, plain.version, length);
        self.0.seal(&nonce, &aad, &mut record, EXPLICIT_BYTES)?;
        Ok(OutboundOpaqueMessage::new(plain.typ, plain.version, record))
    }

    fn encrypted_payload_len(&self, plain_bytes: usize) -> usize {
        EXPLICIT_BYTES + plain_bytes + TAG_BYTES
    }
}

impl MessageDecrypter for Tls12 {
    fn decrypt<'a>(
        &mut self,
        mut record: InboundOpaqueMessage<'a>,
        seq: u64,
    ) -> Result<InboundPlainMessage<'a>, Error> {
        let (explicit, sealed) =
            record.payload.split_first_chunk_mut().ok_or(Error::DecryptError)?;
        let length = sealed.len().checked_sub(TAG_BYTES).ok_or(Error::DecryptError)?;
        // The explicit part of this key's `iv` is zero.
        let nonce = Nonce::new(&self.0.iv, u64::from_be_bytes(*explicit));
        self.0.open(&nonce, &make_tls12_aad(seq, record.typ, record.version, length), sealed)?;
        if length > MAX_PLAIN_BYTES {
            return Err(Error::PeerSentOversizedRecord);
        }
        Ok(record.into_plain_message_range(EXPLICIT_BYTES..EXPLICIT_BYTES + length))
    }
}
