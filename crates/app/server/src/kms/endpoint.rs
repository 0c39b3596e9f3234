//! Makes the calls of one named key through its connection.
//!
//! Holds: a new data key is returned only after KMS has decrypted it, so a policy that lacks `kms:Decrypt` cannot lead
//! to records that are unreadable after a restart.

use std::sync::Arc;
use std::time::Duration;

use thalweg_catalog::{Catalog, KmsKey, Place};
use thalweg_delivery::Outside;
use thalweg_egress::kms::{Kms, KmsError, region_of};
use thalweg_encryption::{Key, KeyError};
use thalweg_types::{KeyName, visible};

use super::cache::{Call, Fetched};

/// The limit for all requests of one [`Call`], including those to STS. It is below the default timeout of commands, so
/// that `add-kms-key` can report the cause.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// What the catalog says about a named key.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Settings {
    pub(super) key: KmsKey,
    connection: Option<Arc<Place>>,
}

impl Settings {
    pub(super) fn of(key: &KmsKey, catalog: &Catalog) -> Settings {
        Settings { key: key.clone(), connection: catalog.place(&key.connection).cloned() }
    }

    pub(super) fn has_credentials(&self) -> bool {
        self.connection.as_ref().is_some_and(|connection| connection.has_credentials())
    }

    fn client(&self, outside: &Outside) -> Result<Kms, KmsError> {
        let missing = || KmsError::unavailable("it does not exist; create it with `thalweg connection create`");
        let connection = self.connection.as_ref().ok_or_else(missing)?;
        let mut access = outside.keys.aws_access(connection, "AWS KMS").map_err(KmsError::unavailable)?;
        access.region = access.region.or_else(|| region_of(&self.key.key_id).map(str::to_owned));
        Kms::new(access, &outside.outgoing, CALL_TIMEOUT)
    }
}

pub(super) struct Endpoint<'a> {
    name: KeyName,
    pub(super) settings: Settings,
    outside: &'a Outside,
    /// Created by the first call. It keeps network connections and temporary credentials.
    client: Option<Kms>,
}

impl<'a> Endpoint<'a> {
    pub(super) fn new(name: KeyName, settings: Settings, outside: &'a Outside) -> Endpoint<'a> {
        Endpoint { name, settings, outside, client: None }
    }

    pub(super) async fn call(&mut self, call: &Call) -> Result<Fetched, KeyError> {
        let result = tokio::time::timeout(CALL_TIMEOUT, self.fetch(call)).await;
        result.unwrap_or_else(|_| Err(no_response(CALL_TIMEOUT))).map_err(|error| {
            let name = self.name.clone();
            let reason = format!("connection `{}`: {error}", visible(&self.settings.key.connection));
            match error {
                KmsError::Refused { exception, .. } => KeyError::Refused { name, exception, reason },
                KmsError::Unavailable(_) => KeyError::Unreachable { name, reason },
            }
        })
    }

    async fn fetch(&mut self, call: &Call) -> Result<Fetched, KmsError> {
        let client = match &mut self.client {
            Some(client) => client,
            empty => empty.insert(self.settings.client(self.outside)?),
        };
        let wrapped = match call {
            Call::Generate => client.generate_data_key(&self.settings.key.key_id, self.name.as_str()).await?,
            Call::Recheck { wrapped, .. } | Call::Decrypt { wrapped } => wrapped.clone(),
        };
        let data_key = client.decrypt(&wrapped, self.name.as_str()).await?;
        let key = Key::from_kms(self.name.clone(), &data_key.plaintext, wrapped.clone());
        Ok(Fetched { key: key.map_err(KmsError::unavailable)?, wrapped, arn: data_key.arn })
    }
}

pub(super) fn no_response(waited: Duration) -> KmsError {
    KmsError::Unavailable(format!(
        "no response within {waited:?}; check the network, and the URL and region of the connection"
    ))
}
