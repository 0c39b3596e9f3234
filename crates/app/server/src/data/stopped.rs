//! The data directory of a stopped node, opened to read the records of its replicas.
//!
//! Holds: the directory is opened and closed as by a start and an orderly stop of its node, so the node can start from it
//! afterwards. No replica is opened or deleted, and no other node is contacted.

use std::collections::BTreeSet;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use thalweg_catalog::Catalog;
use thalweg_controller::{Identity, load_catalog};
use thalweg_encryption::KeyService;
use thalweg_raft::StoredLog;
use thalweg_storage::{Driver, RocksOptions, Sealing};
use thalweg_types::{GroupId, Incarnation, NodeId, ShardId, StreamName, UnixMillis};
use thalweg_wal::RealDisk;
use tokio::sync::watch;

use super::{Data, Rebuild, identity, open_store, sealing};
use crate::kms::KmsKeys;
use crate::node::options::outside;
use crate::{Config, StartError};

/// The data of a stopped node. It stays locked until [`close`](Self::close).
pub struct StoppedNode {
    id: NodeId,
    data: Data,
    catalog: io::Result<Catalog>,
}

/// One replica of a stopped node.
#[derive(Debug)]
pub struct StoredReplica {
    /// Its Raft group.
    pub group: GroupId,
    /// Its shard, if the node's copy of the catalog knows the group.
    pub shard: Option<StoredShard>,
    /// Whether a recovery has set it aside.
    pub is_set_aside: bool,
    /// Its log.
    pub log: StoredLog,
}

/// What the catalog says of the shard of a [`StoredReplica`].
#[derive(Clone, Debug)]
pub struct StoredShard {
    /// The name of its stream.
    pub stream: StreamName,
    /// Its id in the stream.
    pub id: ShardId,
    /// The top field of its sequence numbers.
    pub created_at: UnixMillis,
}

impl StoppedNode {
    /// Opens a data directory. Without the `sealing_key_file` of a node that has one, only the catalog stays unknown. Blocks.
    pub fn open(dir: &Path, sealing_key_file: Option<PathBuf>, now: UnixMillis) -> Result<StoppedNode, StartError> {
        let failed = |reason: &str| StartError::Storage { dir: dir.display().to_string(), reason: reason.to_owned() };
        let id = identity::kept(&RealDisk, dir).map_err(StartError::Identity)?;
        let id = id.ok_or_else(|| failed("it has no `identity.json`: specify the data directory of a node"))?;
        if dir.metadata().is_ok_and(|it| it.uid() != 0) && rustix::process::geteuid().is_root() {
            return Err(failed("its node could not use files that root creates: run the command as the node's user"));
        }
        let config =
            Config { data_dir: dir.to_owned(), sealing_key_file, rebuild_damaged_store: false, ..Config::default() };
        let store = |identity: &Identity| {
            let opened = open_store(RocksOptions::default(), identity, &Rebuild::of(&config));
            opened.map_err(|why| format!("{why}. If the node is running, stop it first"))
        };
        let sealing = |_: &Identity| match config.sealing_key_file {
            Some(_) => sealing::data_key(&config, &RealDisk, None).map(Sealing::from),
            None => Ok(Sealing::default()),
        };
        let options = thalweg_storage::Options { damage_mark: now.0, ..thalweg_storage::Options::new("") };
        let data = Data::open((id, Incarnation(0)), dir, options, Arc::new(RealDisk), store, sealing, Driver::Threads)?;
        Ok(StoppedNode { id, catalog: load_catalog(&*data.catalog), data })
    }

    /// The node's id.
    pub fn id(&self) -> NodeId {
        self.id
    }

    /// Why the node's copy of the catalog cannot be read, if it cannot. No replica then has a shard.
    pub fn catalog_error(&self) -> Option<&io::Error> {
        self.catalog.as_ref().err()
    }

    /// The replicas of shards, by rising group.
    pub fn replicas(&self) -> Vec<StoredReplica> {
        let catalog = self.catalog.as_ref().ok();
        let replica = |group: GroupId| StoredReplica {
            group,
            shard: catalog.and_then(|catalog| catalog.shard_of_group(group)).map(|(stream, shard)| StoredShard {
                stream: stream.name.clone(),
                id: shard.id,
                created_at: shard.created_at,
            }),
            is_set_aside: catalog.is_some_and(|catalog| catalog.is_set_aside(self.id, group)),
            log: StoredLog::new(self.data.log.group(group)),
        };
        let groups = BTreeSet::from_iter(self.data.log.groups());
        groups.into_iter().filter(|group| *group != GroupId::CONTROLLER).map(replica).collect()
    }

    /// Whether the node's copy of the catalog has keys from AWS KMS.
    pub fn has_kms_keys(&self) -> bool {
        self.catalog.as_ref().is_ok_and(|catalog| catalog.kms_keys().next().is_some())
    }

    /// Fetches the data keys of those keys, as a node with this configuration would.
    pub fn kms_keys(&self, config: &Config) -> Result<Arc<dyn KeyService>, StartError> {
        let (_, catalog) = watch::channel(Arc::new(self.catalog.as_ref().cloned().unwrap_or_default()));
        Ok(Arc::new(KmsKeys::new(catalog, outside(config, &[])?, config.encryption_kms_recheck)))
    }

    /// Closes the log. Blocks.
    pub fn close(self) -> io::Result<()> {
        self.data.log.close().map_err(io::Error::other)
    }
}
