//! The storage as nodes and operators call it. All addresses lead to the same location.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, GetResultPayload, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};
use thalweg_backup::OpenStore;
use thalweg_backup::location::Store;
use tokio::time::{sleep, timeout};

use super::faults::{Dice, Fate};
use super::{Change, FRESH_MS, Object, User, events};
use crate::world::{Phase, World};

/// How long callers let the storage be silent, as nodes do outside.
const PATIENCE: Duration = Duration::from_secs(30);

/// The storage for one user.
pub fn open(world: &Arc<World>, user: User) -> Store {
    Store::simulated(Arc::new(Access { world: world.clone(), user }), Some(PATIENCE))
}

/// What a node opens its storage with.
pub fn opener(world: &Arc<World>, user: User) -> OpenStore {
    let store = open(world, user);
    Arc::new(move |_| Ok(store.clone()))
}

#[derive(Clone)]
struct Access {
    world: Arc<World>,
    user: User,
}

fn failure(why: impl ToString) -> Error {
    Error::Generic { store: "simulated", source: why.to_string().into() }
}

fn not_found(name: &Path) -> Error {
    Error::NotFound { path: name.to_string(), source: "no such object".into() }
}

fn meta(location: Path, object: &Object) -> ObjectMeta {
    let last_modified = (UNIX_EPOCH + Duration::from_millis(object.modified_ms)).into();
    ObjectMeta { location, last_modified, size: object.content.len() as u64, e_tag: None, version: None }
}

impl Access {
    fn dice(&self) -> Dice<'_> {
        Dice(&self.world)
    }

    /// Takes a request to the storage and its answer back. `late` is the change that it asks for, if any.
    async fn request<T>(&self, late: Option<&Change>, carry_out: impl FnOnce() -> Result<T>) -> Result<T> {
        let world = &*self.world;
        sleep(Duration::from_millis(self.dice().latency_ms())).await;
        let answer = match self.dice().fate() {
            Fate::Answered => carry_out(),
            Fate::Refused => {
                world.cover("store: request refused");
                Err(failure("503 Slow Down"))
            }
            Fate::Hangs(ms) => {
                world.cover("store: request hangs");
                let mut phase = world.phase.subscribe();
                let healed = async { phase.wait_for(|phase| *phase > Phase::Load).await.is_ok() };
                let _ = timeout(Duration::from_millis(ms), healed).await;
                carry_out()
            }
            Fate::AnswerLost => {
                world.cover("store: answer lost");
                carry_out().and(Err(failure("the connection was reset")))
            }
            Fate::Late(ms) => {
                if let Some(change) = late {
                    world.cover("store: change carried out late");
                    world.store.late.lock().push((world.time.now_ms() + ms, change.clone()));
                }
                Err(failure("504 Gateway Timeout"))
            }
        };
        sleep(Duration::from_millis(self.dice().latency_ms())).await;
        answer
    }

    async fn change(&self, change: Change) -> Result<()> {
        let (world, dice) = (&*self.world, self.dice());
        let carry_out = || {
            match change.clone() {
                // Backups trust the acknowledgement, because their records stay in the cluster.
                Change::Put { name, content, user } if name.starts_with("tiered/") && dice.lies() => {
                    let damaged = dice.damage(&content).filter(|_| dice.below(3) > 0);
                    world.store.lie(world, name, damaged, user);
                }
                change => world.store.apply(world, change),
            }
            Ok(())
        };
        self.request(Some(&change), carry_out).await
    }

    fn get(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        let object = self.world.store.read(location.as_ref()).ok_or_else(|| not_found(location))?;
        events::read(&self.world, location.as_ref());
        let size = object.content.len() as u64;
        let range = options.range.map_or(Ok(0..size), |range| range.as_range(size).map_err(failure))?;
        let body = object.content.slice(range.start as usize..range.end as usize);
        let damaged = self.dice().fails().then(|| self.dice().damage(&body)).flatten();
        let body = damaged.inspect(|_| self.world.cover("store: answer damaged")).unwrap_or(body);
        let payload = GetResultPayload::Stream(stream::iter([Ok(body)]).boxed());
        Ok(GetResult { payload, meta: meta(location.clone(), &object), range, attributes: Default::default() })
    }

    fn listing(&self, prefix: &str, after: &str) -> Result<Vec<ObjectMeta>> {
        let (now_ms, lies) = (self.world.time.now_ms(), self.dice().lies());
        let mut listed = Vec::new();
        for (name, object) in self.world.store.list(prefix, after) {
            if lies && now_ms < object.written_ms + FRESH_MS && self.dice().below(2) == 0 {
                self.world.cover("store: object omitted from a listing");
            } else {
                listed.push(meta(Path::parse(name)?, &object));
            }
        }
        Ok(listed)
    }
}

#[tonic::async_trait]
impl ObjectStore for Access {
    async fn put_opts(&self, location: &Path, payload: PutPayload, _: PutOptions) -> Result<PutResult> {
        self.change(Change::Put { name: location.to_string(), content: Bytes::from(payload), user: self.user }).await?;
        Ok(PutResult { e_tag: None, version: None })
    }

    async fn put_multipart_opts(&self, _: &Path, _: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        Err(failure("uploads in parts are not simulated"))
    }

    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        self.request(None, || self.get(location, options)).await
    }

    fn delete_stream(&self, locations: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        let access = self.clone();
        let delete = move |location: Path| {
            let access = access.clone();
            async move { access.change(Change::Delete { name: location.to_string() }).await.map(|()| location) }
        };
        locations.and_then(delete).boxed()
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.list_with_offset(prefix, &Path::default())
    }

    fn list_with_offset(&self, prefix: Option<&Path>, offset: &Path) -> BoxStream<'static, Result<ObjectMeta>> {
        let (access, after) = (self.clone(), offset.to_string());
        let prefix: String =
            prefix.iter().flat_map(|path| path.parts()).map(|part| format!("{}/", part.as_ref())).collect();
        let listed = async move { access.request(None, || access.listing(&prefix, &after)).await };
        stream::once(listed).map_ok(|listed| stream::iter(listed).map(Ok)).try_flatten().boxed()
    }

    async fn list_with_delimiter(&self, _: Option<&Path>) -> Result<ListResult> {
        Err(failure("listings of folders are not simulated"))
    }

    async fn copy_opts(&self, from: &Path, to: &Path, _: CopyOptions) -> Result<()> {
        let Object { content, .. } = self.world.store.read(from.as_ref()).ok_or_else(|| not_found(from))?;
        self.change(Change::Put { name: to.to_string(), content, user: self.user }).await
    }
}

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the simulated storage, for {:?}", self.user)
    }
}

impl fmt::Display for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}
