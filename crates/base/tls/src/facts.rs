//! What a certificate says about itself.

use std::fmt;
use std::net::IpAddr;

use rustls::pki_types::CertificateDer;
use thalweg_types::UnixMillis;
use yasna::models::ObjectIdentifier;
use yasna::{ASN1Result, Tag};

/// Names and validity of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFacts {
    /// The common name, or nothing if it has none.
    pub subject: String,
    /// The DNS names and IP addresses for which it is valid.
    pub names: Vec<String>,
    /// Not valid before this instant.
    pub begins: UnixMillis,
    /// Not valid after this instant.
    pub ends: UnixMillis,
    /// The serial number in hexadecimal digits. No other certificate of the authority has it.
    pub serial: String,
    /// What the certificate may not be used for, although nodes need it.
    pub missing_usages: Vec<Usage>,
    /// The whole subject, encoded.
    pub(crate) subject_der: Vec<u8>,
}

/// A use of a node's certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Usage {
    /// The node shows it to those who connect.
    ServerAuth,
    /// The node shows it when it connects to another one.
    ClientAuth,
}

impl fmt::Display for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Usage::ServerAuth => "server auth",
            Usage::ClientAuth => "client auth",
        })
    }
}

const USAGES: [(Usage, [u64; 9]); 2] =
    [(Usage::ServerAuth, [1, 3, 6, 1, 5, 5, 7, 3, 1]), (Usage::ClientAuth, [1, 3, 6, 1, 5, 5, 7, 3, 2])];
const EXTENDED_KEY_USAGE: [u64; 4] = [2, 5, 29, 37];
const COMMON_NAME: [u64; 4] = [2, 5, 4, 3];
const SUBJECT_ALTERNATIVE_NAME: [u64; 4] = [2, 5, 29, 17];
/// The context tags of DNS names and IP addresses among alternative names (RFC 5280, 4.2.1.6).
const DNS_NAME: u64 = 2;
const IP_ADDRESS: u64 = 7;

impl CertificateFacts {
    /// Reads the facts from a certificate.
    pub(crate) fn of(certificate: &CertificateDer<'_>) -> Result<CertificateFacts, String> {
        read(certificate).map_err(|error| format!("the certificate cannot be parsed: {error}"))
    }
}

/// Reads the fields in the order of RFC 5280, 4.1.
fn read(certificate: &[u8]) -> ASN1Result<CertificateFacts> {
    let to_be_signed = sequence(certificate)?.swap_remove(0);
    yasna::parse_der(&to_be_signed, |reader| {
        reader.read_sequence(|fields| {
            fields.read_optional(|version| version.read_tagged(Tag::context(0), |version| version.read_u8()))?;
            let serial = fields.next().read_tagged_der()?.value().iter().map(|byte| format!("{byte:02x}")).collect();
            for _ in ["signature algorithm", "issuer"] {
                fields.next().read_der()?;
            }
            let (begins, ends) = fields.next().read_sequence(|times| Ok((time(times.next())?, time(times.next())?)))?;
            let subject_der = fields.next().read_der()?;
            fields.next().read_der()?; // The public key.
            let (mut names, mut missing_usages) = (Vec::new(), Vec::new());
            while let Some(optional) = fields.read_optional(|field| field.read_tagged_der())? {
                if optional.tag() == Tag::context(3) {
                    names = alternative_names(optional.value())?;
                    missing_usages = self::missing_usages(optional.value())?;
                }
            }
            let subject = common_name(&subject_der)?;
            Ok(CertificateFacts { subject, names, begins, ends, serial, missing_usages, subject_der })
        })
    })
}

/// The encoded items of a sequence.
fn sequence(der: &[u8]) -> ASN1Result<Vec<Vec<u8>>> {
    yasna::parse_der(der, |reader| reader.collect_sequence_of(|item| item.read_der()))
}

fn time(reader: yasna::BERReader<'_, '_>) -> ASN1Result<UnixMillis> {
    let seconds = match reader.lookahead_tag()? {
        yasna::tags::TAG_UTCTIME => reader.read_utctime()?.datetime().unix_timestamp(),
        _ => reader.read_generalized_time()?.datetime().unix_timestamp(),
    };
    Ok(UnixMillis(seconds.max(0) as u64 * 1000))
}

fn common_name(subject: &[u8]) -> ASN1Result<String> {
    for attributes in sequence(subject)? {
        let attributes = yasna::parse_der(&attributes, |reader| reader.collect_set_of(|item| item.read_der()))?;
        for attribute in attributes {
            let (kind, value) = yasna::parse_der(&attribute, |reader| {
                reader.read_sequence(|fields| Ok((fields.next().read_oid()?, fields.next().read_tagged_der()?)))
            })?;
            if kind == ObjectIdentifier::from_slice(&COMMON_NAME) {
                return Ok(String::from_utf8_lossy(value.value()).into_owned());
            }
        }
    }
    Ok(String::new())
}

fn alternative_names(extensions: &[u8]) -> ASN1Result<Vec<String>> {
    let Some(value) = extension(extensions, &SUBJECT_ALTERNATIVE_NAME)? else { return Ok(Vec::new()) };
    let names = yasna::parse_der(&value, |reader| reader.collect_sequence_of(|name| name.read_tagged_der()))?;
    Ok(names.iter().filter_map(|name| plain_name(name.tag().tag_number, name.value())).collect())
}

/// Without this extension, a certificate may be used for everything.
fn missing_usages(extensions: &[u8]) -> ASN1Result<Vec<Usage>> {
    let Some(value) = extension(extensions, &EXTENDED_KEY_USAGE)? else { return Ok(Vec::new()) };
    let allowed = yasna::parse_der(&value, |reader| reader.collect_sequence_of(|usage| usage.read_oid()))?;
    let is_missing = |id: &[u64]| !allowed.contains(&ObjectIdentifier::from_slice(id));
    Ok(USAGES.iter().filter(|(_, id)| is_missing(id)).map(|(usage, _)| *usage).collect())
}

/// The value of an extension, if the certificate has it.
fn extension(extensions: &[u8], wanted: &[u64]) -> ASN1Result<Option<Vec<u8>>> {
    for extension in sequence(extensions)? {
        let (kind, value) = yasna::parse_der(&extension, |reader| {
            reader.read_sequence(|fields| {
                let kind = fields.next().read_oid()?;
                fields.read_optional(|critical| critical.read_bool())?;
                Ok((kind, fields.next().read_bytes()?))
            })
        })?;
        if kind == ObjectIdentifier::from_slice(wanted) {
            return Ok(Some(value));
        }
    }
    Ok(None)
}

fn plain_name(kind: u64, value: &[u8]) -> Option<String> {
    match kind {
        DNS_NAME => Some(String::from_utf8_lossy(value).into_owned()),
        IP_ADDRESS => {
            let ip = <[u8; 4]>::try_from(value).map(IpAddr::from);
            ip.or_else(|_| <[u8; 16]>::try_from(value).map(IpAddr::from)).ok().map(|ip| ip.to_string())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use rustls::pki_types::pem::PemObject;

    use super::*;
    use crate::issue::{Authority, Role};

    #[test]
    fn names_and_validity_are_read_back_from_a_certificate() {
        let now = UnixMillis(1_800_000_000_000);
        let names = ["node-1.example.com", "10.0.0.1", "fd00::1"].map(str::to_owned);
        let made = Authority::create("test", now).unwrap().issue(Role::Node, "node-1", &names, now).unwrap();
        let certificate = CertificateDer::from_pem_slice(made.certificate_pem.as_bytes()).unwrap();
        let facts = CertificateFacts::of(&certificate).unwrap();
        assert_eq!(facts.subject, "node-1");
        assert!(names.iter().all(|name| facts.names.contains(name)), "{:?}", facts.names);
        assert!(facts.begins < now && facts.ends.secs() == now.secs() + 365 * 24 * 3600);
        assert!(CertificateFacts::of(&CertificateDer::from(vec![0x30, 0x80])).is_err());
        assert_eq!(facts.missing_usages, []);
        let made = Authority::create("test", now).unwrap().issue(Role::Client, "app", &[], now).unwrap();
        let certificate = CertificateDer::from_pem_slice(made.certificate_pem.as_bytes()).unwrap();
        assert_eq!(CertificateFacts::of(&certificate).unwrap().missing_usages, [Usage::ServerAuth]);
    }

    #[test]
    fn a_certificate_that_was_made_for_servers_only_is_recognised() {
        let mut params = rcgen::CertificateParams::new(["thalweg-node".to_owned()]).unwrap();
        let missing = |params: &rcgen::CertificateParams| {
            let made = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
            CertificateFacts::of(made.der()).unwrap().missing_usages
        };
        assert_eq!(missing(&params), [], "it may be used for everything");
        params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth];
        assert_eq!(missing(&params), [Usage::ClientAuth]);
    }
}
