//! The file with this node's identity: `identity.json` in its data directory.
//!
//! A directory belongs to its node from the moment when a cluster accepts it. Before that, the node can be started
//! again under another id.
//!
//! Holds: the file is replaced as a whole and synced before [`IdentityStore::save`] returns. A directory
//! that has an identity but no log has lost its data. Its node must not continue under that identity: it
//! might vote twice in a term, or elect a leader that lacks acknowledged records.
//!
//! During a recovery the file contains the catalog, whose secrets are [sealed](super::sealing) if the node has a key.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use thalweg_controller::{Identity, IdentityStore, beside_other_tasks};
use thalweg_storage::Sealing;
use thalweg_types::{Incarnation, NodeId};
use thalweg_wal::{Disk, OpenMode};

const FILE: &str = "identity.json";

/// Keeps the identity in a data directory.
pub(crate) struct IdentityFile {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    sealing: Sealing,
}

impl IdentityFile {
    /// Opens the identity in `dir`. Creates and saves a new one if there is none.
    pub(crate) fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        node: NodeId,
        incarnation: Incarnation,
    ) -> io::Result<IdentityFile> {
        disk.create_dir_all(dir)?;
        let file = IdentityFile { disk, dir: dir.to_owned(), sealing: Sealing::default() };
        match file.read()? {
            None => file.save(&Identity::fresh(node, incarnation))?,
            // No cluster has accepted this node yet, for example because the id was taken.
            Some(identity) if identity.cluster.is_none() => file.save(&Identity { node, ..identity })?,
            Some(identity) => file.check(&identity, node)?,
        }
        Ok(file)
    }

    /// The same file, whose secrets are sealed.
    pub(crate) fn sealed_by(self, sealing: Sealing) -> IdentityFile {
        IdentityFile { sealing, ..self }
    }

    fn check(&self, identity: &Identity, node: NodeId) -> io::Result<()> {
        if identity.node != node {
            return Err(io::Error::other(format!(
                "{} belongs to node {}, not to node {node}: start it with --node-id {} or specify a different \
                 --data-dir. If the volumes of the two nodes are swapped, swap them back",
                self.dir.display(),
                identity.node,
                identity.node,
            )));
        }
        let has_log = self.disk.list(&self.dir.join("wal")).is_ok_and(|files| !files.is_empty());
        if identity.cluster.is_some() && !has_log {
            return Err(io::Error::other(format!(
                "{} contains the identity of node {node} but not its log: the data is lost. Start with an empty \
                 --data-dir and an unused --node-id, and remove the old node with `thalweg admin remove {node}`",
                self.dir.display(),
            )));
        }
        Ok(())
    }

    /// The identity as it is stored: the catalog of a recovery may be sealed.
    pub(crate) fn stored(&self) -> io::Result<Identity> {
        self.read()?.ok_or_else(|| io::Error::other("the identity file disappeared"))
    }

    fn read(&self) -> io::Result<Option<Identity>> {
        read(&*self.disk, &self.dir)
    }
}

/// The id that a data directory has, if it has one.
pub(crate) fn kept(disk: &dyn Disk, dir: &Path) -> io::Result<Option<NodeId>> {
    Ok(read(disk, dir)?.map(|identity| identity.node))
}

fn read(disk: &dyn Disk, dir: &Path) -> io::Result<Option<Identity>> {
    let file = match disk.open(&dir.join(FILE), OpenMode::Read) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let mut bytes = vec![0; file.len()? as usize];
    let read = file.read_at(&mut bytes, 0)?;
    let identity = serde_json::from_slice(&bytes[..read])
        .map_err(|error| io::Error::other(format!("{} cannot be read: {error}", dir.join(FILE).display())))?;
    Ok(Some(identity))
}

impl IdentityStore for IdentityFile {
    fn load(&self) -> io::Result<Identity> {
        let mut identity = self.stored()?;
        if let Some(catalog) = catalog_in(&mut identity)
            && thalweg_sealing::is_sealed(catalog)
        {
            let opened = self.sealing.key().and_then(|key| thalweg_sealing::open(&key, FILE, catalog));
            let opened = opened.and_then(|plain| String::from_utf8(plain).ok());
            *catalog = opened.ok_or_else(|| {
                io::Error::other(format!("the catalog in {FILE} is sealed with a different sealing key"))
            })?;
        }
        Ok(identity)
    }

    fn save(&self, identity: &Identity) -> io::Result<()> {
        let mut identity = identity.clone();
        if let (Some(key), Some(catalog)) = (self.sealing.key(), catalog_in(&mut identity)) {
            *catalog = thalweg_sealing::seal(&key, FILE, catalog.as_bytes());
        }
        let bytes = serde_json::to_vec_pretty(&identity)?;
        beside_other_tasks(|| replace_file(&*self.disk, &self.dir, FILE, &bytes))
    }
}

/// The only part of an identity that contains secrets.
fn catalog_in(identity: &mut Identity) -> Option<&mut String> {
    identity.recovery.as_mut()?.catalog.as_mut()
}

/// Replaces a file as a whole. Returns once that is on stable storage.
pub(crate) fn replace_file(disk: &dyn Disk, dir: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    let new_file = dir.join(format!("{name}.new"));
    let _ = disk.remove(&new_file);
    let file = disk.open(&new_file, OpenMode::CreateNew)?;
    file.write_vectored_at(&[IoSlice::new(bytes)], 0)?;
    file.sync_data()?;
    disk.rename(&new_file, &dir.join(name))?;
    disk.sync_dir(dir)
}

#[cfg(test)]
mod tests {
    use thalweg_storage::SealingKey;
    use thalweg_wal::RealDisk;

    use super::*;

    fn open(dir: &Path, node: u64) -> io::Result<IdentityFile> {
        IdentityFile::open(Arc::new(RealDisk), dir, NodeId(node), Incarnation(7))
    }

    fn accepted(file: &IdentityFile) {
        let mut identity = file.load().unwrap();
        identity.cluster = Some(thalweg_controller::Belonging {
            cluster_id: "c".to_owned(),
            founders: Vec::new(),
            formed: true,
            controllers: Vec::new(),
        });
        file.save(&identity).unwrap();
    }

    #[test]
    fn an_identity_is_kept_and_another_node_is_turned_away() {
        let dir = tempfile::tempdir().unwrap();
        let file = open(dir.path(), 1).unwrap();
        accepted(&file);
        std::fs::create_dir(dir.path().join("wal")).unwrap();
        std::fs::write(dir.path().join("wal/1"), "").unwrap();
        assert_eq!(open(dir.path(), 1).unwrap().load().unwrap(), file.load().unwrap());
        let error = open(dir.path(), 2).err().unwrap().to_string();
        assert!(error.contains("--node-id 1"), "{error}");
    }

    #[test]
    fn the_catalog_of_a_recovery_is_sealed() {
        let dir = tempfile::tempdir().unwrap();
        let key = SealingKey::new(b"one");
        let file = open(dir.path(), 1).unwrap().sealed_by(Some(key).into());
        let (cluster_id, controllers, groups) = ("c".to_owned(), Vec::new(), Vec::new());
        let catalog = Some("{\"secret\":\"open-sesame\"}".to_owned());
        let recovery = thalweg_controller::PendingRecovery { cluster_id, controllers, groups, catalog };
        let identity = Identity { recovery: Some(recovery), ..file.load().unwrap() };
        file.save(&identity).unwrap();
        assert!(!std::fs::read_to_string(dir.path().join(FILE)).unwrap().contains("sesame"));
        assert_eq!(file.load().unwrap(), identity);
        assert!(open(dir.path(), 1).unwrap().load().is_err(), "without the key");
    }

    #[test]
    fn a_node_that_no_cluster_has_accepted_can_try_another_id() {
        let dir = tempfile::tempdir().unwrap();
        let refused = open(dir.path(), 1).unwrap().load().unwrap();
        let next = open(dir.path(), 2).unwrap().load().unwrap();
        assert_eq!(next, Identity { node: NodeId(2), ..refused });
    }

    #[test]
    fn a_member_without_its_log_does_not_start_under_its_old_name() {
        let dir = tempfile::tempdir().unwrap();
        accepted(&open(dir.path(), 1).unwrap());
        let error = open(dir.path(), 1).err().unwrap().to_string();
        assert!(error.contains("the data is lost") && error.contains("admin remove 1"), "{error}");
    }
}
