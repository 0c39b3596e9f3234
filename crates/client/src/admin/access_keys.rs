//! Access keys, which clients show to the Kinesis API and to the gRPC API. Any node answers.
//!
//! Only the answer to [`Cluster::create_access_key`] has the secret.

use std::collections::BTreeSet;
use std::time::Duration;

use thalweg_catalog::{AccessKey, FeatureLevel, Secret};
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1;
pub use thalweg_proto::v1::JobOfKey;
use thalweg_proto::wire;
use thalweg_types::UnixMillis;

use crate::admin::cluster::Cluster;
use crate::transport::retry::{CallError, Idempotency};
use crate::transport::{stub, version};

/// A new access key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewAccessKey {
    /// Id and secret of a key that exists elsewhere; both are drawn at random if not given.
    pub import: Option<(String, Secret)>,
    /// A description for people.
    pub description: String,
    /// What it may do: see [`AccessKey::allowed`].
    pub allowed: Option<BTreeSet<String>>,
}

/// An access key without its secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessKeyDescription {
    /// The id that signed requests name.
    pub id: String,
    /// A description for people; may be empty.
    pub description: String,
    /// When it was created.
    pub created: UnixMillis,
    /// What it may do: see [`AccessKey::allowed`].
    pub allowed: Option<BTreeSet<String>>,
    /// The streams to which it is limited: see [`AccessKey::streams`].
    pub streams: Option<BTreeSet<String>>,
}

impl Cluster {
    /// Creates an access key. No later answer has the secret.
    ///
    /// Nodes of versions without restricted keys ignore the restriction. If that happens, this call fails, and
    /// deletes the unrestricted key unless it existed before.
    pub async fn create_access_key(&self, key: NewAccessKey) -> Result<AccessKey, CallError> {
        self.create_access_key_for(key, None).await
    }

    /// As [`Cluster::create_access_key`], for a key that is limited to streams whose names match one of these
    /// patterns: see [`AccessKey::streams`].
    pub async fn create_access_key_for(
        &self,
        key: NewAccessKey,
        streams: Option<BTreeSet<String>>,
    ) -> Result<AccessKey, CallError> {
        let wanted = (key.allowed.clone(), streams.clone());
        let imported = key.import.as_ref().map(|(id, _)| id.clone());
        let was_there = match imported.filter(|_| wanted != (None, None)) {
            Some(id) => self.access_keys().await?.iter().any(|known| known.id == id),
            None => false,
        };
        let made = self.request_access_key(key, streams).await?;
        if (&made.allowed, &made.streams) == (&wanted.0, &wanted.1) {
            return Ok(made);
        }
        let id = &made.id;
        let cause = "a node or the controller runs a version that does not support restricted access keys";
        if was_there {
            let text = format!("{cause}: the access key {id} already existed, and was not changed");
            return Err(CallError::Refused(WireError::new(Reason::Unavailable, text)));
        }
        let (reason, then) = match self.delete_access_key(id).await {
            Ok(()) => (Reason::Unavailable, "has therefore been deleted".to_owned()),
            Err(error) => (Reason::OutcomeUnknown, format!("must be deleted manually: {error}")),
        };
        let text = format!("{cause}: the access key {id} was created with full permissions, and {then}");
        Err(CallError::Refused(WireError::new(reason, text)))
    }

    async fn request_access_key(
        &self,
        key: NewAccessKey,
        streams: Option<BTreeSet<String>>,
    ) -> Result<AccessKey, CallError> {
        let (id, secret) = key.import.unwrap_or_else(|| (String::new(), Secret::new("")));
        let mut named = key.allowed.iter().flatten().filter_map(|action| action.split_once(':'));
        let needs = match named.any(|(action, _)| AccessKey::NAMED_ACTIONS.contains(&action)) {
            true => Some((FeatureLevel::MANAGED_JOBS, "permissions for individual functions and connections")),
            false => streams
                .is_some()
                .then_some((FeatureLevel::NAMED_PEERS, "access keys that are restricted to specific streams")),
        };
        let request = v1::CreateAccessKeyRequest {
            id,
            secret: secret.reveal().to_owned(),
            description: key.description,
            restricted: key.allowed.is_some(),
            allowed_actions: key.allowed.into_iter().flatten().collect(),
            streams: streams.into_iter().flatten().collect(),
        };
        let call = |line| {
            let request = request.clone();
            async move { stub::cluster(version::checked(line, needs).await?).create_access_key(request).await }
        };
        let answer = self.client().call(Idempotency::NotIdempotent, call).await?;
        let key =
            answer.key.ok_or_else(|| CallError::BadAnswer("the access key is missing from the response".to_owned()))?;
        Ok(AccessKey {
            id: key.id,
            secret: Secret::new(answer.secret),
            description: key.description,
            created_at: UnixMillis(key.created_ms),
            allowed: wire::allowed_actions(key.restricted, key.allowed_actions),
            streams: wire::allowed_streams(key.streams),
        })
    }

    /// All access keys by id, without their secrets.
    pub async fn access_keys(&self) -> Result<Vec<AccessKeyDescription>, CallError> {
        let call = |line| async move { stub::cluster(line).list_access_keys(v1::ListAccessKeysRequest {}).await };
        let keys = self.client().call(Idempotency::Idempotent, call).await?.keys;
        let describe = |key: v1::AccessKey| AccessKeyDescription {
            id: key.id,
            description: key.description,
            created: UnixMillis(key.created_ms),
            allowed: wire::allowed_actions(key.restricted, key.allowed_actions),
            streams: wire::allowed_streams(key.streams),
        };
        Ok(keys.into_iter().map(describe).collect())
    }

    /// Deletes an access key. Requests that are signed with it are refused from now on.
    pub async fn delete_access_key(&self, id: &str) -> Result<(), CallError> {
        self.revoke_access_key(id).await.map(drop)
    }

    /// As [`Cluster::delete_access_key`]. Returns the jobs that the key has created, which go on.
    pub async fn revoke_access_key(&self, id: &str) -> Result<Vec<JobOfKey>, CallError> {
        let call = |line| {
            let request = v1::DeleteAccessKeyRequest { id: id.to_owned() };
            async move { stub::cluster(line).delete_access_key(request).await }
        };
        Ok(self.client().call(Idempotency::NotIdempotent, call).await?.jobs)
    }

    /// Replaces the secret of the cluster, and with it the operator's key. Returns how long the former ones are still
    /// valid.
    pub async fn replace_secret(&self) -> Result<Duration, CallError> {
        let call = |line| async move { stub::cluster(line).replace_secret(v1::ReplaceSecretRequest {}).await };
        let answer = self.client().call(Idempotency::NotIdempotent, call).await?;
        Ok(Duration::from_millis(answer.former_valid_ms))
    }
}
