//! The size limit of the catalog, and the [`capacity`] of the nodes for its shards.
//!
//! A snapshot of the catalog is written to the write-ahead log and sent in one piece. A snapshot larger
//! than a segment would stop all voters for good. So the leader refuses commands that would add to a
//! full catalog.
//!
//! Holds: commands that shrink the catalog, leave it as it is or keep the cluster running are always
//! accepted. So are the steps of a running scaling, because there was room for them when it started. A
//! command in flight counts with the most that it may add, until its outcome is known.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use thalweg_catalog::{Catalog, Command, Refusal, capacity};
use thalweg_types::NodeId;

/// The size limit, and the reservations of commands in flight, in encoded bytes.
pub(crate) struct CatalogBudget {
    limit: u64,
    /// The most that commands in flight may add.
    reserved_bytes: Mutex<u64>,
    /// The replicas that commands in flight add to each node.
    reserved_replicas: Mutex<BTreeMap<NodeId, u64>>,
}

/// The reservation for one command; dropping it releases the bytes.
pub(crate) struct Reservation<'a> {
    budget: &'a CatalogBudget,
    bytes: u64,
    replicas: BTreeMap<NodeId, u64>,
}

impl Reservation<'_> {
    /// Also reserves the replicas that the command adds, or refuses it if a node lacks the memory for them.
    pub(crate) fn with_replicas(
        mut self,
        catalog: &Catalog,
        command: &Command,
        memory_bytes: impl Fn(NodeId) -> u64,
    ) -> Result<Self, Refusal> {
        let budget = self.budget;
        let mut reserved = budget.reserved_replicas.lock();
        self.replicas = capacity::admit(catalog, command, &reserved, memory_bytes)?;
        for (node, replicas) in &self.replicas {
            *reserved.entry(*node).or_default() += replicas;
        }
        Ok(self)
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        *self.budget.reserved_bytes.lock() -= self.bytes;
        for (node, replicas) in &self.replicas {
            *self.budget.reserved_replicas.lock().entry(*node).or_default() -= replicas;
        }
    }
}

impl CatalogBudget {
    pub(crate) fn new(limit: u64) -> CatalogBudget {
        CatalogBudget { limit, reserved_bytes: Mutex::default(), reserved_replicas: Mutex::default() }
    }

    /// Reserves what `command` may add to the newest catalog, or refuses it if the catalog is full.
    pub(crate) fn take(&self, catalog: &Catalog, command: &Command) -> Result<Reservation<'_>, Refusal> {
        let added = command.bytes_added_max(catalog);
        if added > 0 {
            let mut reserved_bytes = self.reserved_bytes.lock();
            let bytes = catalog.bytes();
            let needed = bytes + *reserved_bytes + added;
            if needed > self.limit && grows(catalog, command, bytes) {
                return Err(Refusal::CatalogFull { bytes: needed, limit: self.limit });
            }
            *reserved_bytes += added;
        }
        Ok(Reservation { budget: self, bytes: added, replicas: BTreeMap::new() })
    }
}

/// Whether the command makes a catalog of `bytes` larger. If the catalog refuses the command or has
/// already applied it, the result is false, so that the caller gets that answer.
fn grows(catalog: &Catalog, command: &Command, bytes: u64) -> bool {
    let mut with = catalog.clone();
    with.apply(command).is_ok() && with.bytes() > bytes
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use thalweg_catalog::{NewStream, NodeRegistration};
    use thalweg_types::{Incarnation, NodeId, StreamName, UnixMillis};

    use super::*;

    const NOW: UnixMillis = UnixMillis(1_800_000_000_000);

    fn name(n: u64) -> StreamName {
        format!("s{n}").parse().unwrap()
    }

    fn create(n: u64) -> Command {
        let wanted = NewStream { replication: 1, ..NewStream::named(name(n), 1) };
        Command::CreateStream { wanted, placement: vec![vec![NodeId(1)]], now: NOW }
    }

    fn drop_stream(catalog: &Catalog, n: u64) -> [Command; 2] {
        let id = catalog.stream(&name(n)).unwrap().id;
        let delete = Command::DeleteStream { stream: name(n), with_consumers: true };
        [delete, Command::FinishDelete { stream: name(n), id }]
    }

    fn catalog() -> Catalog {
        let mut catalog = Catalog::new();
        let (cluster_id, token_secret) = ("c".to_owned(), "t".to_owned());
        let form = Command::FormCluster { cluster_id, token_secret, voters: vec![NodeId(1)], now: NOW };
        catalog.apply(&form).unwrap();
        let node = NodeRegistration {
            id: NodeId(1),
            incarnation: Incarnation(1),
            peer_address: "node1:4568".to_owned(),
            public_address: "node1:4567".to_owned(),
            admin_address: "node1:4569".to_owned(),
            zone: "a".to_owned(),
        };
        catalog.apply(&Command::RegisterNode { node, now: NOW }).unwrap();
        catalog
    }

    #[test]
    fn a_full_catalog_takes_nothing_more_until_something_is_gone() {
        const LIMIT: u64 = 64 * 1_024;
        let (mut catalog, budget) = (catalog(), CatalogBudget::new(LIMIT));
        let mut created = 0;
        let refused = loop {
            if let Err(refusal) = budget.take(&catalog, &create(created)) {
                break refusal;
            }
            catalog.apply(&create(created)).unwrap();
            created += 1;
        };
        let bytes = catalog.bytes();
        assert!(bytes <= LIMIT && bytes > LIMIT - 8_192, "{bytes} bytes, {created} streams");
        let needed = bytes + create(created).bytes_added_max(&catalog);
        assert_eq!(refused, Refusal::CatalogFull { bytes: needed, limit: LIMIT });
        for stream in 0..8 {
            for command in drop_stream(&catalog, stream) {
                budget.take(&catalog, &command).unwrap();
                catalog.apply(&command).unwrap();
            }
        }
        budget.take(&catalog, &create(created)).unwrap();
    }

    #[test]
    fn what_is_on_its_way_counts_until_its_outcome_is_known() {
        let (catalog, added) = (catalog(), create(0).bytes_added_max(&catalog()));
        let budget = CatalogBudget::new(catalog.bytes() + 3 * added);
        let taken: Vec<_> = (0..9).map_while(|n| budget.take(&catalog, &create(n)).ok()).collect();
        assert_eq!(taken.len(), 3);
        drop(taken);
        assert!((0..9).all(|n| budget.take(&catalog, &create(n)).is_ok()), "no command was applied");
    }

    #[test]
    fn concurrent_commands_together_get_no_more_replicas_than_the_memory_holds() {
        let budget = CatalogBudget::new(u64::MAX);
        let take =
            |catalog: &Catalog, n| budget.take(catalog, &create(n))?.with_replicas(catalog, &create(n), |_| 2 << 20);
        let mut catalog = catalog();
        catalog.apply(&create(0)).unwrap();
        let taken: Vec<_> = (1..4).map(|n| take(&catalog, n).unwrap()).collect();
        let refusal = Refusal::NodeMemory { node: NodeId(1), replicas: 5, limit: 4, memory_mib: 2 };
        assert_eq!(take(&catalog, 4).err(), Some(refusal));
        assert!(take(&catalog, 0).is_ok(), "the caller has to learn that the stream exists");
        drop(taken);
        assert!(take(&catalog, 4).is_ok());
    }

    #[test]
    fn what_a_full_catalog_refuses_anyway_or_shrinks_by_is_taken() {
        let mut catalog = catalog();
        catalog.apply(&create(0)).unwrap();
        let id = catalog.stream(&name(0)).unwrap().id;
        catalog.apply(&Command::ShardsOpened { stream: name(0), id }).unwrap();
        let tag = |text: &str| BTreeMap::from([("key".to_owned(), text.to_owned())]);
        let tags = |set: BTreeMap<String, String>, remove: &[&str]| Command::TagStream {
            stream: name(0),
            set,
            remove: remove.iter().map(|key| (*key).to_owned()).collect::<BTreeSet<_>>(),
        };
        catalog.apply(&tags(tag("value"), &[])).unwrap();
        let budget = CatalogBudget::new(catalog.bytes());
        assert!(budget.take(&catalog, &create(1)).is_err());
        assert!(budget.take(&catalog, &tags(tag("a longer value"), &[])).is_err());
        for command in [create(0), tags(tag("value"), &[]), tags(tag("val"), &[]), tags(BTreeMap::new(), &["key"])] {
            assert!(budget.take(&catalog, &command).is_ok(), "{command:?}");
        }
    }
}
