//! The access key that the operator gives to the cluster with `access_key_file`.
//!
//! With it, programs can have their key before the cluster exists, for example from a secret of Kubernetes. Each node
//! that has the file creates the key at its start if the cluster lacks it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use thalweg_access::ADMINISTER;
use thalweg_catalog::Secret;
use thalweg_client::{Client, NewAccessKey};
use thalweg_controller::ClusterImage;
use thalweg_input::access_key;
use thalweg_types::Backoff;
use tokio::sync::watch;

use crate::{Config, StartError};

/// The pauses between attempts to create the key.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(30));

/// Id and secret of the key.
#[derive(Debug)]
pub(crate) struct GivenKey {
    id: String,
    secret: Secret,
}

impl GivenKey {
    /// Reads the key of `access_key_file`, if that is set.
    pub(crate) fn read(config: &Config) -> Result<Option<GivenKey>, StartError> {
        let Some(path) = &config.access_key_file else { return Ok(None) };
        let refused = |why: String| StartError::AccessKey { path: path.display().to_string(), why };
        let bytes = std::fs::read(path).map_err(|error| refused(error.to_string()))?;
        let text = thalweg_input::text::decode(&bytes).map_err(|error| refused(error.to_string()))?;
        let (id, secret) = access_key::parse(&text).ok_or_else(|| refused(access_key::FORM.to_owned()))?;
        Ok(Some(GivenKey { id, secret: Secret::new(secret) }))
    }

    /// Creates the key as soon as the node knows its cluster, and tries again until that succeeds. `created` is true
    /// from then on.
    pub(crate) async fn keep(
        self,
        client: Client,
        image: watch::Receiver<Arc<ClusterImage>>,
        created: watch::Sender<bool>,
    ) {
        if image.clone().wait_for(|image| image.catalog.cluster().is_some()).await.is_err() {
            return;
        }
        let mut failures = 0;
        while let Err(error) = self.create(&client, &image).await {
            tracing::warn!(%error, key = self.id, "cannot create the access key from `access_key_file` yet");
            tokio::time::sleep(PAUSES.pause(failures)).await;
            failures += 1;
        }
        created.send_replace(true);
    }

    async fn create(&self, client: &Client, image: &watch::Receiver<Arc<ClusterImage>>) -> Result<(), String> {
        let known = image.borrow().catalog.access_key(&self.id).cloned();
        if let Some(known) = known {
            if known.secret != self.secret {
                tracing::warn!(
                    "access key {} already exists, and its secret differs from the one in `access_key_file`, so the \
                     file is ignored: to use the file's secret, run `thalweg admin access-key delete {}` and restart \
                     the node",
                    self.id,
                    self.id,
                );
            }
            return Ok(());
        }
        let wanted = NewAccessKey {
            import: Some((self.id.clone(), self.secret.clone())),
            description: "from access_key_file".to_owned(),
            allowed: Some(BTreeSet::from([ADMINISTER.to_owned(), "*".to_owned()])),
        };
        client.cluster().create_access_key(wanted).await.map(drop).map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_without_a_key_is_refused_by_its_setting() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let config = Config { access_key_file: Some(file.path().to_owned()), ..Config::default() };
        let refused = GivenKey::read(&config).unwrap_err().to_string();
        assert!(refused.contains("`access_key_file`") && refused.contains("aws_access_key_id = ID"), "{refused}");
    }
}
