//! The secrets of all keys that may sign: those of the catalog, and those that are derived from the cluster's secret.

use std::borrow::Cow;

use thalweg_catalog::Catalog;
use thalweg_proto::credentials::derived_secret;
use thalweg_types::UnixMillis;

/// The secrets with which an access key may sign, the one for new signatures first. Empty if the cluster has no such
/// key. A key that is derived from the cluster's secret has two for a while after that was replaced.
pub fn secrets_of<'c>(catalog: &'c Catalog, key: &str, now: UnixMillis) -> Vec<Cow<'c, str>> {
    if let Some(known) = catalog.access_key(key) {
        return vec![Cow::Borrowed(known.secret.reveal())];
    }
    let of_cluster = catalog.cluster().into_iter().flat_map(|cluster| cluster.secrets(now));
    of_cluster.filter_map(|secret| derived_secret(secret, key)).map(Cow::Owned).collect()
}
