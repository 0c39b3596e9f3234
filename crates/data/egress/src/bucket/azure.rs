//! Opens a container of Azure Blob Storage.

use std::sync::Arc;
use std::time::Duration;

use object_store::StaticCredentialProvider;
use object_store::azure::{AzureAccessKey, AzureCredential, MicrosoftAzureBuilder};
use percent_encoding::percent_decode_str;
use thalweg_types::visible;

use super::delete::{Deleter, Signer};
use super::transport::Transport;
use super::{Bucket, allowed, retries};
use crate::error::PlaceError;
use crate::outgoing::Outgoing;

/// A storage account of Azure.
#[derive(Clone)]
pub struct AzureAccount {
    /// Its name.
    pub name: String,
    /// One of its keys, or a SAS token.
    pub secret: String,
    /// The address of its blob service.
    pub url: String,
}

pub(super) fn open(
    container: &str,
    account: &AzureAccount,
    timeout: Option<Duration>,
    outgoing: Option<&Outgoing>,
) -> Result<Bucket, PlaceError> {
    if !account.name.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        let name = visible(&account.name);
        return Err(PlaceError::Storage(format!(
            "`{name}` is not a valid storage account: use only letters and digits"
        )));
    }
    let service = account.url.trim_end_matches('/');
    let url = allowed(&format!("{service}/{container}"), outgoing)?;
    let transport = Transport::to([url.clone()], timeout, outgoing)?;
    // A builder without credentials would ask the metadata service of the cloud for some.
    let store = MicrosoftAzureBuilder::new()
        .with_credentials(Arc::new(StaticCredentialProvider::new(credential(&account.secret)?)))
        .with_account(&account.name)
        .with_container_name(container)
        .with_endpoint(service.to_owned())
        .with_retry(retries(timeout))
        .with_http_connector(transport.clone())
        .build()?;
    let signer = Signer::Azure { keys: store.credentials().clone(), account: account.name.clone() };
    Ok(Bucket::new(store, Deleter { url, signer, transport, retries: retries(timeout) }))
}

fn credential(secret: &str) -> Result<AzureCredential, PlaceError> {
    let pairs = secret.trim_start_matches('?').split('&').filter_map(|pair| pair.split_once('='));
    if pairs.clone().any(|(name, _)| name == "sig") {
        let decoded = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
        return Ok(AzureCredential::SASToken(pairs.map(|(name, value)| (decoded(name), decoded(value))).collect()));
    }
    let unusable = "the secret is neither a storage account key nor a SAS token: from a connection string, use only the value of \
         AccountKey";
    AzureAccessKey::try_new(secret)
        .map(AzureCredential::AccessKey)
        .map_err(|_| PlaceError::Storage(unusable.to_owned()))
}
