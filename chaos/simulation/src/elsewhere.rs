//! What the jobs of other clusters write and call: of copies, and of the one into which a backup is restored.
//!
//! Holds: such a cluster reaches neither storage nor receiver before its operator has released its jobs.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use thalweg_client::{SequenceNumber, UserRecord};
use thalweg_delivery::{Existing, Object, PlaceError, Storage};
use thalweg_lanes::Answer;
use thalweg_triggers::StandIn;

use crate::machine::Machine;
use crate::world::World;

/// What one cluster has done since its jobs were released.
#[derive(Clone, Default)]
pub struct Output {
    /// Its objects by name.
    pub objects: BTreeMap<String, Bytes>,
    /// The records in its calls.
    pub called: BTreeSet<SequenceNumber>,
}

/// The storage and the receiver of one such cluster. They never fail.
#[derive(Clone)]
pub struct Elsewhere {
    world: Arc<World>,
    /// The address at which its nodes look for it.
    cluster: String,
}

impl Elsewhere {
    /// For the cluster of this machine.
    pub fn of(world: &Arc<World>, machine: &Machine) -> Elsewhere {
        let cluster = machine.seeds.iter().flatten().next().unwrap_or(&machine.name).clone();
        Elsewhere { world: world.clone(), cluster }
    }

    /// The operator is about to confirm the move, or to resume the jobs.
    pub fn release(&self) {
        self.world.elsewhere.lock().entry(self.cluster.clone()).or_default();
    }

    /// What the cluster has done so far.
    pub fn output(&self) -> Output {
        self.world.elsewhere.lock().get(&self.cluster).cloned().unwrap_or_default()
    }

    fn reach(&self, what: &str, change: impl FnOnce(&mut Output)) {
        match self.world.elsewhere.lock().get_mut(&self.cluster) {
            Some(output) => change(output),
            None => self.world.violated("held", format!("{} has {what} before its jobs were released", self.cluster)),
        }
        let kind = self.cluster.split(['-', ':']).next().unwrap_or_default();
        self.world.cover(format!("operator: {kind} has {what}"));
    }
}

impl fmt::Debug for Elsewhere {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the simulated bucket of {}", self.cluster)
    }
}

impl StandIn for Elsewhere {
    fn call<'a>(&'a self, records: &'a [&'a UserRecord]) -> BoxFuture<'a, Answer> {
        self.reach("made a call", |output| output.called.extend(records.iter().map(|record| record.sequence_number)));
        Box::pin(async { Answer::Done })
    }
}

#[tonic::async_trait]
impl Storage for Elsewhere {
    async fn put(&self, object: Object, existing: Existing) -> Result<(), PlaceError> {
        self.reach("written an object", |output| {
            if existing == Existing::Replace || !output.objects.contains_key(&object.name) {
                output.objects.insert(object.name, object.content.concat().into());
            }
        });
        Ok(())
    }

    fn names(&self, folder: &str) -> BoxStream<'_, Result<String, PlaceError>> {
        let folder = format!("{folder}/");
        let names = self.output().objects.into_keys();
        futures::stream::iter(names.filter(move |name| folder == "/" || name.starts_with(&folder)).map(Ok)).boxed()
    }

    async fn get(&self, name: &str) -> Result<Option<Bytes>, PlaceError> {
        Ok(self.output().objects.remove(name))
    }

    async fn delete(&self, name: &str) -> Result<(), PlaceError> {
        self.reach("deleted an object", |output| drop(output.objects.remove(name)));
        Ok(())
    }
}
