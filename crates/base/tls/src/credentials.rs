//! Certificate, key and trusted authorities, read from PEM files.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustls::RootCertStore;
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::CertifiedKey;
use thalweg_input::text;
use thalweg_types::UnixMillis;

use crate::{CertificateFacts, provider};

/// The PEM files of one side of a connection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsFiles {
    /// The certificate followed by its chain, and its private key.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// The authorities whose certificates are accepted.
    pub authority: Option<PathBuf>,
}

/// Why a file cannot be used, and what to do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the TLS {what} in {} cannot be used: {why}", .file.display())]
pub struct FileError {
    what: &'static str,
    file: PathBuf,
    why: String,
}

impl FileError {
    fn new(what: &'static str, file: &Path, why: impl Display) -> FileError {
        FileError { what, file: file.to_owned(), why: why.to_string() }
    }
}

/// The bytes of all files, in a fixed order.
pub(crate) type Contents = Vec<Vec<u8>>;

/// The parsed content of [`TlsFiles`].
#[derive(Clone, Debug)]
pub struct TlsMaterial {
    /// The certificate with its chain, and its key.
    pub identity: Option<Arc<CertifiedKey>>,
    /// The accepted authorities.
    pub authority: Option<Arc<RootCertStore>>,
    /// Each certificate of the files, with the name of its setting.
    pub certificates: Vec<(&'static str, CertificateFacts)>,
}

impl TlsMaterial {
    /// Whether the certificate is valid for this name.
    pub fn has_name(&self, name: &ServerName<'_>) -> bool {
        let certificate = self.identity.as_ref().and_then(|identity| identity.cert.first());
        let parsed = certificate.and_then(|certificate| ParsedCertificate::try_from(certificate).ok());
        parsed.is_some_and(|parsed| verify_server_name(&parsed, name).is_ok())
    }

    /// Checks that the certificate, if there is one, is valid at this time.
    pub fn check_dates(&self, now: UnixMillis) -> Result<(), String> {
        match self.certificates.iter().find(|(file, _)| *file == "certificate") {
            Some((_, own)) if now < own.begins => Err("the certificate is not valid yet".to_owned()),
            Some((_, own)) if now > own.ends => Err("the certificate has expired".to_owned()),
            _ => Ok(()),
        }
    }

    /// Checks that a peer with the same authorities would accept the certificate from a server.
    pub fn check_signature(&self, now: UnixMillis) -> Result<(), String> {
        let chain = self.identity.as_ref().and_then(|identity| identity.cert.split_first());
        let Some(((own, intermediates), roots)) = chain.zip(self.authority.as_ref()) else { return Ok(()) };
        let now = UnixTime::since_unix_epoch(Duration::from_millis(now.0));
        let algorithms = provider().signature_verification_algorithms.all;
        ParsedCertificate::try_from(own)
            .and_then(|own| verify_server_cert_signed_by_trust_anchor(&own, roots, intermediates, now, algorithms))
            .map_err(|_| "no valid chain leads from the certificate to one of the certificate authorities".to_owned())
    }

    /// This certificate and key, with the authorities of `other`.
    pub(crate) fn with_authority_of(&self, other: &TlsMaterial) -> TlsMaterial {
        let own = self.certificates.iter().filter(|(file, _)| *file == "certificate");
        let authorities = other.certificates.iter().filter(|(file, _)| *file == "authority");
        let certificates = own.chain(authorities).cloned().collect();
        TlsMaterial { identity: self.identity.clone(), authority: other.authority.clone(), certificates }
    }
}

impl TlsFiles {
    /// Reads all files.
    pub(crate) fn read(&self) -> Result<Contents, FileError> {
        let read = |what, file: &Path| std::fs::read(file).map_err(|error| FileError::new(what, file, error));
        let mut contents = Vec::new();
        if let Some((certificate, key)) = &self.identity {
            contents.extend([read("certificate", certificate)?, read("key", key)?]);
        }
        if let Some(authority) = &self.authority {
            contents.push(read("authority", authority)?);
        }
        Ok(contents)
    }

    /// Parses what [`TlsFiles::read`] has returned.
    pub(crate) fn parse(&self, contents: &Contents) -> Result<TlsMaterial, FileError> {
        let mut contents = contents.iter();
        let mut next = || contents.next().map_or(&[][..], Vec::as_slice);
        let mut parsed = TlsMaterial { identity: None, authority: None, certificates: Vec::new() };
        if let Some((file, key_file)) = &self.identity {
            let chain = certificates("certificate", file, next())?;
            let key = private_key(key_file, next())?;
            parsed.certificates.push(("certificate", facts("certificate", file, &chain[0])?));
            let key = CertifiedKey::from_der(chain, key, &provider()).map_err(|error| match error {
                rustls::Error::InconsistentKeys(_) => {
                    FileError::new("key", key_file, format!("it does not match the certificate {}", file.display()))
                }
                other => FileError::new("key", key_file, other),
            })?;
            parsed.identity = Some(Arc::new(key));
        }
        if let Some(file) = &self.authority {
            let mut roots = RootCertStore::empty();
            for certificate in certificates("authority", file, next())? {
                parsed.certificates.push(("authority", facts("authority", file, &certificate)?));
                roots.add(certificate).map_err(|error| FileError::new("authority", file, error))?;
            }
            parsed.authority = Some(Arc::new(roots));
        }
        Ok(parsed)
    }
}

fn facts(what: &'static str, file: &Path, certificate: &CertificateDer<'_>) -> Result<CertificateFacts, FileError> {
    CertificateFacts::of(certificate).map_err(|why| FileError::new(what, file, why))
}

/// The certificates of a PEM file, at least one.
fn certificates(what: &'static str, file: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, FileError> {
    let pem = text::decode(pem).map_err(|_| FileError::new(what, file, "it is not a text file: use PEM files"))?;
    let parsed: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    match parsed {
        Ok(certificates) if certificates.is_empty() => {
            Err(FileError::new(what, file, "it contains no certificate: use PEM files"))
        }
        Ok(certificates) => Ok(certificates),
        Err(error) => Err(FileError::new(what, file, format!("{error}; use PEM files"))),
    }
}

fn private_key(file: &Path, pem: &[u8]) -> Result<PrivateKeyDer<'static>, FileError> {
    let refused = |why: String| FileError::new("key", file, why);
    let pem = text::decode(pem).map_err(|_| refused("it is not a text file: use PEM files".to_owned()))?;
    if pem.contains("ENCRYPTED") {
        let file = file.display();
        return Err(refused(format!(
            "it is protected by a passphrase; store it without one: openssl pkey -in {file} -out NEW_FILE"
        )));
    }
    PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(|error| refused(format!("{error}; use PEM files")))
}

#[cfg(test)]
mod tests {
    use thalweg_types::UnixMillis;

    use super::*;
    use crate::issue::{Authority, KeyAndCertificate, Role};

    fn made() -> KeyAndCertificate {
        let now = UnixMillis(1_800_000_000_000);
        Authority::create("test", now).unwrap().issue(Role::Node, "node", &[], now).unwrap()
    }

    fn load(certificate: &[u8], key: &[u8]) -> Result<TlsMaterial, String> {
        let files = TlsFiles { identity: Some(("certificate.pem".into(), "key.pem".into())), authority: None };
        files.parse(&vec![certificate.to_vec(), key.to_vec()]).map_err(|error| error.to_string())
    }

    #[test]
    fn a_certificate_is_read_however_windows_saved_it() {
        let made = made();
        let wide =
            |text: &str| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
        let certificate = wide(&made.certificate_pem.replace('\n', "\r\n"));
        load(&certificate, format!("\u{feff}{}", made.key_pem).as_bytes()).unwrap();
    }

    #[test]
    fn a_file_that_cannot_be_used_is_named_with_the_remedy() {
        let (made, other) = (self::made(), self::made());
        let (certificate, key) = (made.certificate_pem.as_bytes(), made.key_pem.as_bytes());
        let half = &certificate[..certificate.len() / 2];
        for (certificate, key, named, remedy) in [
            (certificate, &[0x30, 0x82, 0xff][..], "key.pem", "use PEM files"),
            (certificate, other.key_pem.as_bytes(), "key.pem", "does not match the certificate certificate.pem"),
            (certificate, b"-----BEGIN ENCRYPTED PRIVATE KEY-----\n", "key.pem", "openssl pkey"),
            (half, key, "certificate.pem", "use PEM files"),
            (b"", key, "certificate.pem", "contains no certificate"),
        ] {
            let error = load(certificate, key).unwrap_err();
            assert!(error.contains(named) && error.contains(remedy), "{error}");
        }
    }
}
