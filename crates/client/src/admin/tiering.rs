//! The storage for tiered records. A stream asks for tiering with `keep_local_secs` of its settings.

use thalweg_proto::errors::WireError;
use thalweg_proto::v1;
pub use thalweg_proto::v1::{
    AbandonTieredObjectResponse as Abandonment, DescribeTieringResponse as TieringDescription, TieredGap,
    TieringStorage,
};
use tokio::time::Instant;

use crate::Client;
use crate::transport::call::ask_line_at;
use crate::transport::retry::{CallChannel, CallError, Idempotency};
use crate::transport::stub;

/// Calls about the storage for tiered records.
#[derive(Clone, Debug)]
pub struct Tiering {
    client: Client,
}

macro_rules! call {
    ($self:ident, $method:ident, $request:expr) => {{
        let call = |line: CallChannel| {
            let request = $request;
            async move { stub::tiering(line).$method(request).await }
        };
        $self.client.call(Idempotency::IdempotentAndSlow, call).await
    }};
}

impl Tiering {
    /// Sets the storage, after the nodes have reached it.
    pub async fn set(&self, storage: &TieringStorage) -> Result<(), CallError> {
        call!(self, set_tiering, v1::SetTieringRequest { storage: Some(storage.clone()) }).map(drop)
    }

    /// The storage, if the cluster has one.
    pub async fn storage(&self) -> Result<Option<TieringStorage>, CallError> {
        Ok(call!(self, describe_tiering, v1::DescribeTieringRequest { settings_only: true })?.storage)
    }

    /// The previous location, while the cluster still copies objects from there.
    pub async fn moving_from(&self) -> Result<Option<String>, CallError> {
        let described = call!(self, describe_tiering, v1::DescribeTieringRequest { settings_only: true })?;
        Ok(Some(described.moving_from).filter(|url| !url.is_empty()))
    }

    /// The storage, how much it has, and what is wrong with it.
    pub async fn describe(&self) -> Result<TieringDescription, CallError> {
        call!(self, describe_tiering, v1::DescribeTieringRequest::default())
    }

    /// Forgets a storage that no stream has used.
    pub async fn remove(&self) -> Result<(), CallError> {
        call!(self, remove_tiering, v1::RemoveTieringRequest {}).map(drop)
    }

    /// Makes this cluster the owner of the objects, which a copy of it has used. Returns false if it was the owner.
    pub async fn claim(&self) -> Result<bool, CallError> {
        Ok(call!(self, claim_tiering, v1::ClaimTieringRequest {})?.changed)
    }

    /// Returns the records that [`Self::abandon`] would give up. `object` is an address from an error or a problem.
    pub async fn preview_abandon(&self, object: &str) -> Result<Abandonment, CallError> {
        let request = v1::AbandonTieredObjectRequest { object: object.to_owned(), dry_run: true, first_index_min: 0 };
        call!(self, abandon_tiered_object, request.clone())
    }

    /// Gives up the records of a missing or damaged object. It is refused if the object has been repaired since the
    /// preview, or if more records would be lost.
    pub async fn abandon(&self, previewed: &TieredGap) -> Result<Abandonment, CallError> {
        let object = previewed.object.clone();
        let request = v1::AbandonTieredObjectRequest { object, dry_run: false, first_index_min: previewed.first_index };
        call!(self, abandon_tiered_object, request.clone())
    }

    /// For backups: the storage and the folder, without a request to the storage.
    #[doc(hidden)]
    pub async fn settings(&self) -> Result<TieringDescription, CallError> {
        call!(self, describe_tiering, v1::DescribeTieringRequest { settings_only: true })
    }

    /// For backups: whether a node finds an object in the storage.
    #[doc(hidden)]
    pub async fn probe(&self, request: v1::ProbeTieringRequest) -> Result<bool, CallError> {
        call!(self, probe_tiering, request.clone()).map(|response| !response.is_missing)
    }

    /// Makes a node check an object in the background, and raise a problem if it is missing or damaged.
    pub async fn inspect(&self, object: &str) -> Result<(), CallError> {
        let request = v1::InspectTieredObjectRequest { object: object.to_owned() };
        call!(self, inspect_tiered_object, request.clone()).map(drop)
    }

    /// For nodes: lets the node at `address` read an object of the storage, once.
    #[doc(hidden)]
    pub async fn probe_at(
        &self,
        address: &str,
        request: v1::ProbeTieringRequest,
        deadline: Instant,
    ) -> Result<(), WireError> {
        let ask = |line| async move { stub::tiering(line).probe_tiering(request).await };
        ask_line_at(&self.client, address, "tiering", deadline, ask).await.map(drop)
    }

    /// For nodes: asks the node at `address` about its tiered shards, once.
    #[doc(hidden)]
    pub async fn shards_at(&self, address: &str, deadline: Instant) -> Result<v1::ListTieredShardsResponse, WireError> {
        let ask = |line| async move { stub::tiering(line).list_tiered_shards(v1::ListTieredShardsRequest {}).await };
        ask_line_at(&self.client, address, "tiering", deadline, ask).await
    }
}

impl Client {
    /// Calls about the storage for tiered records.
    pub fn tiering(&self) -> Tiering {
        Tiering { client: self.clone() }
    }
}
