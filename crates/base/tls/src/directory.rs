//! A directory with an authority and the certificates that it has signed.
//!
//! ```text
//!   authority.pem  authority-key.pem       nodes and clients trust the first; the second signs, and stays here
//!   NAME.pem       NAME-key.pem            a node or client
//! ```
//! Holds: a key is never overwritten, and only its owner can read it. A certificate is replaced as a whole, so that a
//! node that rereads it never sees half of it.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use thalweg_types::UnixMillis;

use crate::issue::{Authority, IssueError, Role};
use crate::{CertificateFacts, NODE_NAME, private_file};

const AUTHORITY: &str = "authority";
/// An authority that ends earlier than this is renewed together with the certificates, which must not outlive it.
const AUTHORITY_REST_MIN: Duration = Duration::from_secs(2 * 365 * 24 * 3600);
/// A certificate that ends earlier than this is due for renewal.
const REST_MIN: Duration = Duration::from_secs(60 * 24 * 3600);

/// A certificate to be made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wanted {
    /// What it is for.
    pub role: Role,
    /// Its subject and the name of its files.
    pub name: String,
    /// DNS names and IP addresses at which a node is reached.
    pub hosts: Vec<String>,
}

/// A certificate that was made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Written {
    /// The certificate's file.
    pub certificate: PathBuf,
    /// The file of its key.
    pub key: PathBuf,
    /// What the certificate says.
    pub facts: CertificateFacts,
}

/// Why certificates were not made.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    /// A file cannot be read or written.
    #[error("{}: {error}", .path.display())]
    File {
        /// The file or directory.
        path: PathBuf,
        /// The error of the operating system.
        error: io::Error,
    },
    /// The name of a certificate is no file name, or is the authority's.
    #[error(
        "invalid certificate name `{0}`: use letters, digits, dots and hyphens; the name `{AUTHORITY}` is reserved"
    )]
    Name(String),
    /// There is an authority, but not its key.
    #[error(
        "the certificate authority's private key {} is missing: run this command where that key is \
         stored, or specify a new directory", .0.display()
    )]
    NoAuthorityKey(PathBuf),
    /// There is no certificate to renew.
    #[error("{} contains no certificate to renew: create one with `thalweg certs create`", .0.display())]
    Empty(PathBuf),
    /// The certificate cannot be signed.
    #[error(transparent)]
    Issue(#[from] IssueError),
}

/// The paths of a certificate and of its key.
pub fn files(dir: &Path, name: &str) -> (PathBuf, PathBuf) {
    (dir.join(format!("{name}.pem")), dir.join(format!("{name}-key.pem")))
}

/// The certificate of the directory's authority.
pub fn authority_file(dir: &Path) -> PathBuf {
    files(dir, AUTHORITY).0
}

/// Whether a certificate is missing, or valid for less than [`REST_MIN`].
pub fn ends_soon(certificate: &Path, now: UnixMillis) -> bool {
    let known = read(certificate).and_then(|pem| facts(certificate, &pem));
    known.map_or(true, |facts| facts.ends.secs() < now.secs() + REST_MIN.as_secs())
}

/// Makes the directory and its authority if they are missing, and signs the certificates. A certificate that exists
/// is made anew, for the key that it has.
pub fn create(dir: &Path, wanted: &[Wanted], now: UnixMillis) -> Result<Vec<Written>, DirectoryError> {
    let usable = |name: &str| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    if let Some(Wanted { name, .. }) =
        wanted.iter().find(|wanted| !usable(&wanted.name) || wanted.name.is_empty() || wanted.name == AUTHORITY)
    {
        return Err(DirectoryError::Name(name.clone()));
    }
    DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(|error| failed(dir, error))?;
    let authority = authority(dir, now)?;
    wanted.iter().map(|wanted| write(dir, &authority, wanted, now)).collect()
}

/// Makes all certificates of the directory anew, with the same names and keys.
pub fn renew(dir: &Path, now: UnixMillis) -> Result<Vec<Written>, DirectoryError> {
    let mut wanted = Vec::new();
    for entry in fs::read_dir(dir).map_err(|error| failed(dir, error))? {
        let file_name = entry.map_err(|error| failed(dir, error))?.file_name();
        let Some(name) = file_name.to_str().and_then(|name| name.strip_suffix(".pem")) else { continue };
        let (certificate, key) = files(dir, name);
        if name == AUTHORITY || !key.is_file() {
            continue;
        }
        let facts = facts(&certificate, &read(&certificate)?)?;
        let role = if facts.names.iter().any(|name| name == NODE_NAME) { Role::Node } else { Role::Client };
        let hosts = facts.names.into_iter().filter(|name| name != NODE_NAME).collect();
        wanted.push(Wanted { role, name: name.to_owned(), hosts });
    }
    wanted.sort_by(|a, b| a.name.cmp(&b.name));
    if wanted.is_empty() { Err(DirectoryError::Empty(dir.to_owned())) } else { create(dir, &wanted, now) }
}

/// The authority of the directory, or a new one.
fn authority(dir: &Path, now: UnixMillis) -> Result<Authority, DirectoryError> {
    let (certificate, key) = files(dir, AUTHORITY);
    if !certificate.exists() && !key.exists() {
        let authority = Authority::create(&format!("Thalweg authority {}", now.secs()), now)?;
        write_key(&key, &authority.key_pem())?;
        replace(&certificate, authority.certificate_pem())?;
        return Ok(authority);
    }
    if !key.exists() {
        return Err(DirectoryError::NoAuthorityKey(key));
    }
    let known = read(&certificate)?;
    let authority = Authority::open(&known, &read(&key)?)?;
    if facts(&certificate, &known)?.ends.secs() > now.secs() + AUTHORITY_REST_MIN.as_secs() {
        return Ok(authority);
    }
    let authority = authority.renewed(now)?;
    replace(&certificate, authority.certificate_pem())?;
    Ok(authority)
}

fn write(dir: &Path, authority: &Authority, wanted: &Wanted, now: UnixMillis) -> Result<Written, DirectoryError> {
    let (certificate, key) = files(dir, &wanted.name);
    let (role, name, hosts) = (wanted.role, &wanted.name, &wanted.hosts);
    let certificate_pem = if key.exists() {
        authority.renew(role, name, hosts, &read(&key)?, now)?
    } else {
        let made = authority.issue(role, name, hosts, now)?;
        write_key(&key, &made.key_pem)?;
        made.certificate_pem
    };
    replace(&certificate, &certificate_pem)?;
    let facts = facts(&certificate, &certificate_pem)?;
    Ok(Written { certificate, key, facts })
}

fn failed(path: &Path, error: io::Error) -> DirectoryError {
    DirectoryError::File { path: path.to_owned(), error }
}

fn read(path: &Path) -> Result<String, DirectoryError> {
    fs::read_to_string(path).map_err(|error| failed(path, error))
}

fn facts(path: &Path, pem: &str) -> Result<CertificateFacts, DirectoryError> {
    let parsed = CertificateDer::from_pem_slice(pem.as_bytes()).map_err(|error| error.to_string());
    parsed.and_then(|certificate| CertificateFacts::of(&certificate)).map_err(|why| failed(path, io::Error::other(why)))
}

fn write_key(path: &Path, pem: &str) -> Result<(), DirectoryError> {
    private_file::write_new(path, pem).map_err(|error| failed(path, error))
}

fn replace(path: &Path, pem: &str) -> Result<(), DirectoryError> {
    let partial = path.with_extension("partial");
    let write = || {
        fs::write(&partial, pem)?;
        fs::rename(&partial, path)
    };
    write().map_err(|error| failed(path, error))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    const NOW: UnixMillis = UnixMillis(1_800_000_000_000);

    fn wanted(role: Role, name: &str, hosts: &[&str]) -> Wanted {
        Wanted { role, name: name.to_owned(), hosts: hosts.iter().map(|host| (*host).to_owned()).collect() }
    }

    #[test]
    fn certificates_are_renewed_with_the_names_and_keys_that_they_have() {
        let dir = tempfile::tempdir().unwrap();
        let wanted = [wanted(Role::Client, "app", &[]), wanted(Role::Node, "node-1", &["10.0.0.1", "n1.example.com"])];
        let made = create(dir.path(), &wanted, NOW).unwrap();
        let keys = || made.iter().map(|made| fs::read_to_string(&made.key).unwrap()).collect::<Vec<_>>();
        let before = keys();
        assert!(!ends_soon(&made[0].certificate, NOW));
        let later = UnixMillis(NOW.0 + 300 * 24 * 3_600_000);
        assert!(made.iter().all(|made| ends_soon(&made.certificate, UnixMillis(later.0 + 6 * 24 * 3_600_000))));
        let renewed = renew(dir.path(), later).unwrap();
        assert_eq!(keys(), before);
        for (made, renewed) in made.iter().zip(&renewed) {
            assert_eq!((&made.facts.names, &made.facts.subject), (&renewed.facts.names, &renewed.facts.subject));
            assert_eq!(renewed.facts.ends.0 - made.facts.ends.0, later.0 - NOW.0);
        }
        let again = renew(dir.path(), later).unwrap();
        let serials: BTreeSet<&String> =
            [&made, &renewed, &again].into_iter().flatten().map(|made| &made.facts.serial).collect();
        assert_eq!(serials.len(), made.len() + renewed.len() + again.len(), "no serial number is given twice");
    }

    #[test]
    fn only_the_owner_can_read_a_key_and_no_key_is_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let made = create(dir.path(), &[wanted(Role::Node, "node-1", &[])], NOW).unwrap();
        for key in [&made[0].key, &files(dir.path(), AUTHORITY).1] {
            assert_eq!(fs::metadata(key).unwrap().permissions().mode() & 0o777, 0o600, "{}", key.display());
            assert!(write_key(key, "other").is_err());
        }
        fs::remove_file(files(dir.path(), AUTHORITY).1).unwrap();
        let error = renew(dir.path(), NOW).unwrap_err().to_string();
        assert!(error.contains("authority-key.pem is missing"), "{error}");
    }

    #[test]
    fn a_name_that_would_be_another_file_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        for name in ["", "../x", "a/b", AUTHORITY] {
            assert!(matches!(
                create(dir.path(), &[wanted(Role::Client, name, &[])], NOW),
                Err(DirectoryError::Name(_))
            ));
        }
    }
}
