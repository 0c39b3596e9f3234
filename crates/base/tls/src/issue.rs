//! An authority, and the certificates that it signs, for clusters without an authority of their own.
//!
//! Holds: other TLS stacks accept the certificates, also those that check strictly: an authority may only sign, a
//! node may serve and connect, a client may only connect. No two certificates of an authority have the same serial
//! number (RFC 5280, 4.1.2.2), also if they have the same key.

use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    SerialNumber, date_time_ymd,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use thalweg_types::UnixMillis;

use crate::{CertificateFacts, NODE_NAME, provider};

const DAY: Duration = Duration::from_secs(24 * 3600);
/// How long an authority is valid.
const AUTHORITY_VALIDITY: Duration = Duration::from_secs(10 * 365 * 24 * 3600);
/// How long the certificate of a node or client is valid.
const VALIDITY: Duration = Duration::from_secs(365 * 24 * 3600);
/// Bytes of a serial number; 20 are allowed.
const SERIAL_BYTES: usize = 16;
/// Names by which programs on a node's own machine reach it.
const LOCAL_NAMES: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// Why no certificate was made.
#[derive(Debug, thiserror::Error)]
pub enum IssueError {
    /// A name is neither a DNS name nor an IP address.
    #[error("invalid certificate host name `{0}`: specify a DNS name, such as node-1.example.com, or an IP address")]
    Name(String),
    /// The authority's certificate is of another tool, whose signatures need that tool.
    #[error(
        "the certificate authority was created by another tool: sign certificates with that tool, or create them in a \
         new directory"
    )]
    Foreign,
    /// The certificate or key of the authority is damaged, or something else is wrong with it.
    #[error("cannot sign with the certificate authority: {0}")]
    Authority(#[from] rcgen::Error),
    /// The system gives no random numbers.
    #[error("the system's random number generator is unavailable")]
    NoRandomness,
}

/// What a certificate is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A node: it serves clients, and connects to other nodes.
    Node,
    /// A client: it opens connections to public ports only.
    Client,
}

/// A certificate and its private key, in PEM.
#[derive(Clone, Debug)]
pub struct KeyAndCertificate {
    /// The certificate.
    pub certificate_pem: String,
    /// The private key.
    pub key_pem: String,
}

/// An authority with its key.
pub struct Authority {
    certificate_pem: String,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    /// Makes an authority with a new key.
    pub fn create(name: &str, now: UnixMillis) -> Result<Authority, IssueError> {
        Authority::self_signed(authority_params(name, now)?, KeyPair::generate()?)
    }

    /// The same authority with a longer validity. What it signed before stays valid.
    pub fn renewed(self, now: UnixMillis) -> Result<Authority, IssueError> {
        let name = facts(&self.certificate_pem)?.subject;
        Authority::self_signed(authority_params(&name, now)?, KeyPair::from_pem(&self.key_pem())?)
    }

    fn self_signed(params: CertificateParams, key: KeyPair) -> Result<Authority, IssueError> {
        let certificate_pem = params.self_signed(&key)?.pem();
        Ok(Authority { certificate_pem, issuer: Issuer::new(params, key) })
    }

    /// An authority that exists already.
    pub fn open(certificate_pem: &str, key_pem: &str) -> Result<Authority, IssueError> {
        let known = facts(certificate_pem)?;
        let (params, key) = (authority_params(&known.subject, known.begins)?, KeyPair::from_pem(key_pem)?);
        // Signatures name the signing authority by its whole subject.
        let again = facts(&params.self_signed(&key)?.pem())?;
        match again.subject_der == known.subject_der {
            true => Ok(Authority { certificate_pem: certificate_pem.to_owned(), issuer: Issuer::new(params, key) }),
            false => Err(IssueError::Foreign),
        }
    }

    /// The certificate of the authority, which its clients and nodes have to trust.
    pub fn certificate_pem(&self) -> &str {
        &self.certificate_pem
    }

    /// The private key of the authority.
    pub fn key_pem(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// Signs a certificate for a new key. `subject` is for its readers; a node is reached at `names`.
    pub fn issue(
        &self,
        role: Role,
        subject: &str,
        names: &[String],
        now: UnixMillis,
    ) -> Result<KeyAndCertificate, IssueError> {
        let key = KeyPair::generate()?;
        let certificate_pem = self.sign(role, subject, names, &key, now)?;
        Ok(KeyAndCertificate { certificate_pem, key_pem: key.serialize_pem() })
    }

    /// Signs a certificate for a key that exists already.
    pub fn renew(
        &self,
        role: Role,
        subject: &str,
        names: &[String],
        key_pem: &str,
        now: UnixMillis,
    ) -> Result<String, IssueError> {
        self.sign(role, subject, names, &KeyPair::from_pem(key_pem)?, now)
    }

    fn sign(
        &self,
        role: Role,
        subject: &str,
        names: &[String],
        key: &KeyPair,
        now: UnixMillis,
    ) -> Result<String, IssueError> {
        let mut params = params(subject, now, VALIDITY)?;
        params.use_authority_key_identifier_extension = true;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if role == Role::Node {
            params.extended_key_usages.insert(0, ExtendedKeyUsagePurpose::ServerAuth);
            let fixed = [NODE_NAME].into_iter().chain(LOCAL_NAMES).map(str::to_owned);
            let mut all: Vec<String> = fixed.collect();
            all.extend(names.iter().filter(|name| !LOCAL_NAMES.contains(&name.as_str())).cloned());
            params.subject_alt_names = alternative_names(&all)?;
        }
        Ok(params.signed_by(key, &self.issuer)?.pem())
    }
}

fn facts(certificate_pem: &str) -> Result<CertificateFacts, rcgen::Error> {
    let certificate = CertificateDer::from_pem_slice(certificate_pem.as_bytes()).ok();
    certificate
        .and_then(|certificate| CertificateFacts::of(&certificate).ok())
        .ok_or(rcgen::Error::CouldNotParseCertificate)
}

fn authority_params(name: &str, now: UnixMillis) -> Result<CertificateParams, IssueError> {
    let mut params = params(name, now, AUTHORITY_VALIDITY)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    Ok(params)
}

fn alternative_names(names: &[String]) -> Result<Vec<rcgen::SanType>, IssueError> {
    let one = |name: &String| {
        let host = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_' | b'*' | b':');
        let parsed = CertificateParams::new([name.clone()]).map(|params| params.subject_alt_names);
        match parsed {
            Ok(parsed) if !name.is_empty() && name.bytes().all(host) => Ok(parsed),
            _ => Err(IssueError::Name(name.clone())),
        }
    };
    Ok(names.iter().map(one).collect::<Result<Vec<_>, _>>()?.concat())
}

/// Valid from an hour ago, because the clocks of other machines may be behind.
fn params(subject: &str, now: UnixMillis, validity: Duration) -> Result<CertificateParams, IssueError> {
    let mut params = CertificateParams::default();
    params.serial_number = Some(serial_number()?);
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, subject);
    params.distinguished_name.push(DnType::OrganizationName, "Thalweg");
    let now = date_time_ymd(1970, 1, 1) + Duration::from_secs(now.secs());
    params.not_before = now - DAY / 24;
    params.not_after = now + validity;
    Ok(params)
}

/// A new serial number. By default it would follow from the key, which a renewed certificate keeps.
fn serial_number() -> Result<SerialNumber, IssueError> {
    let mut bytes = [0; SERIAL_BYTES];
    provider().secure_random.fill(&mut bytes).map_err(|_| IssueError::NoRandomness)?;
    // Positive, and of the same length each time.
    bytes[0] = bytes[0] & 0x7f | 0x40;
    Ok(SerialNumber::from_slice(&bytes))
}
