//! The storage to which the nodes deliver. During the load it refuses uploads, hangs, loses answers, and carries uploads out
//! again much later.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use thalweg_delivery::{Existing, Object, PlaceError, Storage};
use tokio::time::sleep;

use crate::world::{Phase, World};

/// The longest time for which an upload hangs, or after which it is carried out again.
const LATE_MS_MAX: u64 = 10_000;

/// What the storage has.
pub struct Bucket(Mutex<Kept>);

struct Kept {
    random: StdRng,
    objects: BTreeMap<String, Bytes>,
    /// Uploads that are carried out at a later time, whether their node lives or not.
    late: Vec<(u64, Object, Existing)>,
}

impl Bucket {
    /// An empty one.
    pub fn new(seed: u64) -> Bucket {
        Bucket(Mutex::new(Kept { random: StdRng::seed_from_u64(seed), objects: BTreeMap::new(), late: Vec::new() }))
    }

    /// All objects by name.
    pub fn objects(&self, world: &World) -> BTreeMap<String, Bytes> {
        self.catch_up(world);
        self.0.lock().objects.clone()
    }

    fn catch_up(&self, world: &World) {
        let due: Vec<_> = self.0.lock().late.extract_if(.., |(at_ms, ..)| *at_ms <= world.time.now_ms()).collect();
        due.into_iter().for_each(|(_, object, existing)| self.keep(world, object, existing));
    }

    fn keep(&self, world: &World, object: Object, existing: Existing) {
        let (mut kept, content) = (self.0.lock(), Bytes::from(object.content.concat()));
        match kept.objects.get(&object.name) {
            Some(_) if existing == Existing::Keep => return world.cover("object kept"),
            Some(before) if *before == content => world.cover("object written again"),
            // An upload from before records expired may arrive after one without them.
            Some(before) if (world.time.was_moved() || world.recorder.has_trims()) && content.len() > before.len() => {}
            Some(_) => world.violated("objects", format!("{} was written again with other bytes", object.name)),
            None => world.cover("object written"),
        }
        kept.objects.insert(object.name, content);
    }
}

/// The [`Bucket`] of a run, as nodes reach it.
pub struct BucketAccess(pub Arc<World>);

impl fmt::Debug for BucketAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the simulated bucket")
    }
}

#[tonic::async_trait]
impl Storage for BucketAccess {
    async fn put(&self, object: Object, existing: Existing) -> Result<(), PlaceError> {
        let (world, bucket) = (&*self.0, &self.0.bucket);
        let faults_percent = world.plan.features.delivery.map_or(0, |delivery| delivery.faults_percent);
        let (fault, late_ms, usual_ms) = {
            let random = &mut bucket.0.lock().random;
            let fails = random.random_range(0..100) < faults_percent && *world.phase.borrow() == Phase::Load;
            (fails.then(|| random.random_range(0..4)), random.random_range(0..LATE_MS_MAX), random.random_range(0..300))
        };
        let failed = |why: &str| Err(PlaceError::Storage(why.to_owned()));
        let later = |object| bucket.0.lock().late.push((world.time.now_ms() + late_ms, object, existing));
        bucket.catch_up(world);
        let answer = match fault {
            Some(0) => return failed("refused"),
            Some(1) => {
                later(object);
                sleep(Duration::from_millis(late_ms / 2)).await;
                return failed("no answer");
            }
            Some(2) => failed("the answer is lost"),
            Some(_) => {
                later(object.clone());
                Ok(())
            }
            None => Ok(()),
        };
        bucket.keep(world, object, existing);
        sleep(Duration::from_millis(usual_ms)).await;
        answer
    }

    fn names(&self, folder: &str) -> BoxStream<'_, Result<String, PlaceError>> {
        let folder = format!("{folder}/");
        let names = self.0.bucket.objects(&self.0).into_keys();
        futures::stream::iter(names.filter(move |name| folder == "/" || name.starts_with(&folder)).map(Ok)).boxed()
    }

    async fn get(&self, name: &str) -> Result<Option<Bytes>, PlaceError> {
        Ok(self.0.bucket.objects(&self.0).remove(name))
    }

    async fn delete(&self, name: &str) -> Result<(), PlaceError> {
        self.0.bucket.0.lock().objects.remove(name);
        Ok(())
    }
}
