//! When a node begins to seal its secrets: a new one at its first start, another one when no version can return that
//! does not understand sealed data.

use std::sync::Arc;

use thalweg_catalog::{Catalog, FeatureLevel};
use thalweg_controller::Identity;
use thalweg_storage::Sealing;
use thalweg_wal::RealDisk;
use tokio::sync::watch;

use super::{DataKey, SealingError, data_key};
use crate::{CatalogFile, Config};

/// How a node seals its secrets when it starts. `drawn` becomes the data key of a new node.
pub(crate) fn at_start(config: &Config, identity: &Identity, drawn: &DataKey) -> Result<Sealing, SealingError> {
    let is_new = identity.cluster.is_none();
    Ok(data_key(config, &RealDisk, is_new.then_some(drawn))?.into())
}

/// Lets a node that has run without a key begin to seal its secrets, with `drawn` as its data key. Waits until the
/// cluster has given up the way back to versions that cannot read them.
pub(crate) async fn begin_when_understood(
    config: Config,
    drawn: DataKey,
    sealing: Sealing,
    mut catalog: watch::Receiver<Arc<Catalog>>,
) {
    if config.sealing_key_file.is_none() || sealing.key().is_some() {
        return;
    }
    let is_understood = |catalog: &Arc<Catalog>| catalog.feature_level() >= FeatureLevel::NAMED_PEERS;
    if catalog.wait_for(|catalog| catalog.cluster().is_some()).await.is_ok_and(|catalog| !is_understood(&catalog)) {
        tracing::info!(
            "the secrets on this disk are not sealed yet, because the cluster can still be rolled back to a version \
             that cannot read sealed secrets: see `rollback_window`"
        );
    }
    if catalog.wait_for(is_understood).await.is_err() {
        return;
    }
    let begun = tokio::task::spawn_blocking(move || data_key(&config, &RealDisk, Some(&drawn))).await;
    match begun {
        Ok(Ok(key)) => key.into_iter().for_each(|key| sealing.begin(key)),
        Ok(Err(error)) => tracing::error!(%error, "cannot seal (encrypt) the secrets on this disk"),
        Err(error) => tracing::error!(%error, "cannot seal (encrypt) the secrets on this disk"),
    }
}

/// Awaits `beginning`. If the node has begun to seal meanwhile, its copy of the catalog may still be in clear.
pub(crate) async fn then_seal_catalog(beginning: impl Future<Output = ()>, sealing: Sealing, file: Arc<CatalogFile>) {
    let was_sealing = sealing.key().is_some();
    beginning.await;
    if !was_sealing
        && sealing.key().is_some()
        && let Err(error) = file.seal()
    {
        tracing::error!(%error, "cannot seal (encrypt) the copy of the catalog; the next start seals it");
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::time::Duration;

    use thalweg_catalog::Command;
    use thalweg_controller::Belonging;
    use thalweg_types::{Incarnation, NodeId, UnixMillis};

    use super::*;

    const DRAWN: DataKey = [7; 32];

    fn config(dir: &Path) -> Config {
        std::fs::write(dir.join("keys"), "k".repeat(32)).unwrap();
        Config { data_dir: dir.to_owned(), sealing_key_file: Some(dir.join("keys")), ..Config::default() }
    }

    fn member() -> Identity {
        let (cluster_id, founders, controllers) = ("c".to_owned(), Vec::new(), Vec::new());
        let cluster = Some(Belonging { cluster_id, founders, formed: true, controllers });
        Identity { cluster, ..Identity::fresh(NodeId(1), Incarnation(1)) }
    }

    #[tokio::test]
    async fn a_node_with_data_does_not_seal_while_an_earlier_version_may_return() {
        let dir = tempfile::tempdir().unwrap();
        let (config, mut known) = (config(dir.path()), Catalog::new());
        let (cluster_id, token_secret, now) = ("c".to_owned(), "s".to_owned(), UnixMillis(1));
        known.apply(&Command::FormCluster { cluster_id, token_secret, voters: vec![NodeId(1)], now }).unwrap();
        let (catalog, seen) = watch::channel(Arc::new(known.clone()));

        let sealing = at_start(&config, &member(), &DRAWN).unwrap();
        let mut begun = tokio::spawn(begin_when_understood(config.clone(), DRAWN, sealing.clone(), seen));
        assert!(tokio::time::timeout(Duration::from_millis(200), &mut begun).await.is_err());
        assert_eq!(sealing.key(), None);
        assert!(!dir.path().join(super::super::DATA_KEY_FILE).exists());

        known.apply(&Command::RaiseFeatureLevel { to: FeatureLevel::NAMED_PEERS }).unwrap();
        catalog.send_replace(Arc::new(known));
        begun.await.unwrap();
        assert!(sealing.key().is_some());
        assert!(at_start(&config, &member(), &DRAWN).unwrap().key().is_some(), "the next start has the key");
    }

    #[test]
    fn a_new_node_seals_from_its_first_start() {
        let dir = tempfile::tempdir().unwrap();
        let new = Identity::fresh(NodeId(1), Incarnation(1));
        assert!(at_start(&config(dir.path()), &new, &DRAWN).unwrap().key().is_some());
    }
}
