//! Keys for S3 that change while a program runs.

use std::io::Read;
use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use object_store::CredentialProvider;
use object_store::aws::AwsCredential;
use thalweg_input::{access_key, text};
use thalweg_types::visible;

use crate::error::PlaceError;

/// Most bytes of a file of credentials.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// Where a key comes from that is not fixed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeySource {
    /// A file of credentials.
    Profile(Profile),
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
    pub file: PathBuf,
    /// The section.
    pub name: String,
}

impl Profile {
    fn read(&self) -> Result<AwsCredential, String> {
        let mut bytes = Vec::new();
        let read =
            std::fs::File::open(&self.file).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
        if read.map_err(|error| error.to_string())? as u64 > FILE_BYTES_MAX {
            return Err(format!("the file has more than {FILE_BYTES_MAX} bytes"));
        }
        let text = text::decode(&bytes).map_err(|error| error.to_string())?;
        let key = access_key::of_profile(&text, &self.name)
            .ok_or("its section needs the lines `aws_access_key_id = ID` and `aws_secret_access_key = SECRET`")?;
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
                self.file.display(),
                visible(&self.name)
            );
            object_store::Error::Generic { store: "S3", source: text.into() }
        })
    }
}
