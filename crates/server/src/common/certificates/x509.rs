//! Reads the few fields of an X.509 certificate (RFC 5280 §4.1) that renewal needs.
//!
//! `rcgen` needs `yasna` anyway. A crate for all of X.509 would add about 4 % to the first build.

use std::time::{Duration, SystemTime};

use instant_acme::CertificateIdentifier;
use tokio_rustls::rustls::pki_types::Der;
use yasna::models::TaggedDerValue;
use yasna::tags::TAG_UTCTIME;
use yasna::{ASN1Error, ASN1ErrorKind, ASN1Result, BERReader, Tag};

/// The encoded id of the extension with the key id of the issuer, 2.5.29.35.
const AUTHORITY_KEY: [u8; 3] = [0x55, 29, 35];

/// Positions in the result of [`fields`].
const SERIAL_NUMBER: usize = 0;
const VALIDITY: usize = 3;

/// The validity period.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Validity {
    pub(crate) from: SystemTime,
    pub(crate) until: SystemTime,
}

impl Validity {
    /// Reads the period from a DER certificate.
    pub(crate) fn of(certificate: &[u8]) -> ASN1Result<Self> {
        yasna::parse_der(&encoded(required(fields(certificate)?.get(VALIDITY))?), |validity| {
            validity.read_sequence(|times| {
                Ok(Self { from: time(times.next())?, until: time(times.next())? })
            })
        })
    }

    /// The length of the period.
    pub(crate) fn life(&self) -> Duration {
        self.until.duration_since(self.from).unwrap_or_default()
    }
}

/// Parses one of the two times. From 2050 on they have another format.
fn time(field: BERReader<'_, '_>) -> ASN1Result<SystemTime> {
    let seconds = if field.lookahead_tag()? == TAG_UTCTIME {
        field.read_utctime()?.datetime().unix_timestamp()
    } else {
        field.read_generalized_time()?.datetime().unix_timestamp()
    };
    Ok(SystemTime::UNIX_EPOCH + Duration::from_secs(u64::try_from(seconds).unwrap_or(0)))
}

/// The identifier of a DER certificate in ACME renewal information (RFC 9773 §4.1): the key id of
/// its issuer, and its serial number.
pub(super) fn identifier(certificate: &[u8]) -> ASN1Result<CertificateIdentifier<'static>> {
    let fields = fields(certificate)?;
    let serial = Der::from_slice(required(fields.get(SERIAL_NUMBER))?.value());
    let tagged = |field: &TaggedDerValue, number| field.tag() == Tag::context(number);
    for extension in sequence(required(fields.iter().find(|field| tagged(field, 3)))?.value())? {
        // Between the id and the value there may be a flag.
        if let [id, .., value] = &members(&extension)?[..]
            && id.value() == AUTHORITY_KEY
        {
            let key = required(sequence(value.value())?.into_iter().find(|part| tagged(part, 0)))?;
            return Ok(CertificateIdentifier::new(key.value().into(), serial).into_owned());
        }
    }
    required(None)
}

/// The signed fields of a certificate, without the optional version.
fn fields(certificate: &[u8]) -> ASN1Result<Vec<TaggedDerValue>> {
    let mut fields = members(required(sequence(certificate)?.first())?)?;
    fields.retain(|field| field.tag() != Tag::context(0));
    Ok(fields)
}

fn sequence(der: &[u8]) -> ASN1Result<Vec<TaggedDerValue>> {
    #[expect(clippy::redundant_closure_for_method_calls, reason = "it binds the lifetimes")]
    yasna::parse_der(der, |reader| reader.collect_sequence_of(|member| member.read_tagged_der()))
}

fn members(value: &TaggedDerValue) -> ASN1Result<Vec<TaggedDerValue>> {
    sequence(&encoded(value))
}

fn encoded(value: &TaggedDerValue) -> Vec<u8> {
    yasna::construct_der(|writer| writer.write_tagged_der(value))
}

fn required<T>(field: Option<T>) -> ASN1Result<T> {
    field.ok_or_else(|| ASN1Error::new(ASN1ErrorKind::Invalid))
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, Issuer, KeyPair, SerialNumber, date_time_ymd};

    use super::*;

    #[test]
    fn the_times_of_a_certificate_are_read_and_garbage_is_refused() {
        let day = Duration::from_hours(24);
        let key = KeyPair::generate().unwrap();
        // From 2050 on, times have another format.
        for (from, until, life) in [
            (date_time_ymd(2026, 1, 1), date_time_ymd(2026, 4, 1), 90 * day),
            (date_time_ymd(2049, 12, 31), date_time_ymd(2050, 1, 2), 2 * day),
        ] {
            let mut params = CertificateParams::new(vec!["a.test".to_owned()]).unwrap();
            (params.not_before, params.not_after) = (from, until);
            let der = params.self_signed(&key).unwrap().der().to_vec();
            let validity = Validity::of(&der).unwrap();
            assert_eq!(validity.from, SystemTime::from(from));
            assert_eq!(validity.life(), life);
            for len in 0..der.len() {
                assert!(Validity::of(&der[..len]).is_err(), "{len}");
            }
        }
    }

    #[test]
    fn a_certificate_is_named_by_its_serial_number_and_the_key_of_its_issuer() {
        let key = KeyPair::generate().unwrap();
        let authority = CertificateParams::new(Vec::new()).unwrap();
        let key_id = authority.key_identifier(&key);
        let issuer = Issuer::new(authority, &key);
        let mut params = CertificateParams::new(vec!["a.test".to_owned()]).unwrap();
        params.serial_number = Some(SerialNumber::from_slice(&[0x87, 0x65, 0x43, 0x21]));
        params.use_authority_key_identifier_extension = true;
        let der = params.signed_by(&key, &issuer).unwrap().der().to_vec();
        let expected =
            CertificateIdentifier::new(Der::from(key_id), Der::from_slice(b"\0\x87\x65\x43\x21"));
        assert_eq!(identifier(&der).unwrap().to_string(), expected.to_string());
        for len in 0..der.len() {
            assert!(identifier(&der[..len]).is_err(), "{len}");
        }
        params.use_authority_key_identifier_extension = false;
        assert!(
            identifier(params.signed_by(&key, &issuer).unwrap().der()).is_err(),
            "it names no key"
        );
    }
}
