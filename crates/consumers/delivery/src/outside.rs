//! What a node may use outside the cluster.

use std::path::PathBuf;
use std::sync::Arc;

use thalweg_egress::Outgoing;

use crate::place::NodeKeys;
use crate::storage::Storage;

/// What a node may use outside the cluster.
#[derive(Clone, Debug, Default)]
pub struct Outside {
    /// The hosts that it may call.
    pub outgoing: Outgoing,
    /// The folder for deliveries to `file:///`.
    pub folder: Option<PathBuf>,
    /// What a bucket is as long as the cluster has no default place.
    pub placeless: PlacelessBuckets,
    /// Its keys for places that store none.
    pub keys: NodeKeys,
}

/// What a bucket is without a place.
#[derive(Clone, Debug, Default)]
pub enum PlacelessBuckets {
    /// An error. A delivery waits for the place.
    #[default]
    Refused,
    /// A folder of its name in the folder for deliveries.
    Folders,
    /// This storage, for all of them.
    Given(Arc<dyn Storage>),
}
