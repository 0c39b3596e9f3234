//! Keys for S3 that change while a program runs.

use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use object_store::CredentialProvider;
use object_store::aws::AwsCredential;
use thalweg_input::access_key;
use thalweg_types::visible;
use tokio::sync::watch;

use crate::error::PlaceError;

/// Most bytes of a file of credentials.
const FILE_BYTES_MAX: u64 = 1024 * 1024;
const SECTION_FORM: &str = "its section needs the lines `aws_access_key_id = ID` and `aws_secret_access_key = SECRET`";

/// Where a key comes from that is not fixed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeySource {
    /// A file of credentials.
    Profile(Profile),
    /// A command line for the shell that prints a key, as AWS's `credential_process` does. Only for commands.
    Process(String),
    /// STS gives temporary keys of a role for a token, such as that of a service account of Kubernetes.
    WebIdentity {
        /// The ARN of the role.
        role: String,
        /// The file with the token. It is read for each new key.
        token_file: PathBuf,
        /// The address of STS; default: that of AWS for the region.
        sts_url: Option<String>,
    },
}

/// A section in a file of credentials of AWS. The file is read for each request, so another program may renew it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Profile {
    /// The file.
    pub file: CredentialsFile,
    /// The section.
    pub name: String,
}

/// A file of credentials. While it is damaged, its last content stays in use. Clones share that.
///
/// Removing keys, deleting the file and denying access to it are revocations, and take effect at once.
#[derive(Clone)]
pub struct CredentialsFile {
    path: PathBuf,
    last_usable: watch::Sender<Option<String>>,
}

impl From<PathBuf> for CredentialsFile {
    fn from(path: PathBuf) -> CredentialsFile {
        CredentialsFile { path, last_usable: watch::Sender::new(None) }
    }
}

impl PartialEq for CredentialsFile {
    fn eq(&self, other: &CredentialsFile) -> bool {
        self.path == other.path
    }
}

impl Eq for CredentialsFile {}

impl std::fmt::Debug for CredentialsFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.path.fmt(f)
    }
}

impl CredentialsFile {
    /// Where the file is.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Reads the file, and returns why an earlier content stays in use, if it does.
    pub fn refusal(&self) -> Option<String> {
        self.read().err().filter(|_| self.last_usable.borrow().is_some())
    }

    fn read(&self) -> Result<String, String> {
        let mut bytes = Vec::new();
        let read =
            std::fs::File::open(&self.path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
        if read.as_ref().is_err_and(|error| matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied)) {
            self.last_usable.send_replace(None);
        }
        if read.map_err(|error| error.to_string())? as u64 > FILE_BYTES_MAX {
            return Err(format!("the file has more than {FILE_BYTES_MAX} bytes"));
        }
        let text = access_key::decode(&bytes).map_err(|error| error.to_string())?;
        if is_other_format(&text) {
            return Err(SECTION_FORM.to_owned());
        }
        self.last_usable.send_replace(Some(text.clone()));
        Ok(text)
    }
}

/// Whether the text has content, but neither a section nor a setting of AWS.
fn is_other_format(text: &str) -> bool {
    let lines = || text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with(['#', ';']));
    lines().next().is_some() && !lines().any(|line| line.starts_with('[') || line.to_ascii_lowercase().contains("aws_"))
}

impl Profile {
    fn read(&self) -> Result<AwsCredential, String> {
        let text = self.file.read().or_else(|why| self.file.last_usable.borrow().clone().ok_or(why))?;
        let key = access_key::of_profile(&text, &self.name).ok_or(SECTION_FORM)?;
        credential(key.id, key.secret, key.token).map_err(|error| error.to_string())
    }
}

/// The library panics if the id or the token cannot stand in a header.
pub(super) fn credential(
    key_id: String,
    secret_key: String,
    token: Option<String>,
) -> Result<AwsCredential, PlaceError> {
    if token.iter().chain([&key_id]).any(|text| text.contains(char::is_control)) {
        return Err(PlaceError::Storage(
            "the access key id or the session token contains a control character: remove it".to_owned(),
        ));
    }
    Ok(AwsCredential { key_id, secret_key, token })
}

#[async_trait]
impl CredentialProvider for Profile {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let profile = self.clone();
        tokio::task::spawn_blocking(move || profile.read()).await?.map(Arc::new).map_err(|why| {
            let text = format!(
                "`{}` has no credentials for the profile `{}`: {why}",
                self.file.path.display(),
                visible(&self.name)
            );
            object_store::Error::Generic { store: "S3", source: text.into() }
        })
    }
}
