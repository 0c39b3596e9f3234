//! Access keys, which clients show to the Kinesis API and to the gRPC API. Any node answers.
//!
//! Only the answer to the call that creates or replaces a secret contains it. A role is a key with a [`TrustRule`].

use std::collections::BTreeSet;
use std::time::Duration;

use thalweg_catalog::{AccessKey, Edit, FeatureLevel, KeyPatch, Secret, TrustRule};
use thalweg_proto::credentials::secret_fingerprint;
use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1;
pub use thalweg_proto::v1::JobOfKey;
use thalweg_proto::{access_keys, wire};
use thalweg_types::{NodeId, StreamId, UnixMillis};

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

/// The further settings of a new access key or role.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyOptions {
    /// The streams to which it is limited: see [`AccessKey::streams`].
    pub streams: Option<BTreeSet<String>>,
    /// The consumer groups and queues to which it is limited: see [`AccessKey::groups`].
    pub groups: Option<BTreeSet<String>>,
    /// When it expires.
    pub expires_at: Option<UnixMillis>,
    /// Whether `thalweg apply --prune` may delete it.
    pub created_by_apply: bool,
}

/// What the cluster knows about the credentials of a client.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CallerDescription {
    /// The client's access key or role; `None` for the operator's key, and without valid credentials.
    pub key: Option<AccessKeyDescription>,
    /// The nodes whose `access_key_file` does not contain the newest key.
    pub nodes_with_old_key_file: Vec<NodeId>,
}

/// An access key without its secret.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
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
    /// The consumer groups and queues to which it is limited: see [`AccessKey::groups`].
    pub groups: Option<BTreeSet<String>>,
    /// When it expires.
    pub expires_at: Option<UnixMillis>,
    /// The trust rule, if it is a role.
    pub trust: Option<TrustRule>,
    /// Whether `thalweg apply` created it.
    pub created_by_apply: bool,
    /// Its last use on any node, to within a minute.
    pub last_used_at: Option<UnixMillis>,
    /// Whether its secret comes from the nodes' `access_key_file`.
    pub from_file: bool,
    /// Identifies its secret: see [`AccessKeyDescription::has_secret`].
    pub secret_fingerprint: String,
    /// Changes with its rights and its trust rule. Earlier releases report none.
    pub version: Option<u64>,
}

impl AccessKeyDescription {
    /// Whether this is the key's current secret.
    pub fn has_secret(&self, secret: &Secret) -> bool {
        self.secret_fingerprint == secret_fingerprint(&self.id, secret.reveal())
    }
}

fn describe(key: v1::AccessKey) -> AccessKeyDescription {
    AccessKeyDescription {
        id: key.id,
        description: key.description,
        created: UnixMillis(key.created_ms),
        allowed: wire::allowed_actions(key.restricted, key.allowed_actions),
        streams: wire::allowed_streams(key.streams),
        groups: wire::allowed_streams(key.groups),
        expires_at: key.expires_ms.map(UnixMillis),
        trust: key.trust.map(access_keys::trust),
        created_by_apply: key.created_by_apply,
        last_used_at: key.last_used_ms.map(UnixMillis),
        from_file: key.from_file,
        secret_fingerprint: key.secret_fingerprint,
        version: (key.version > 0).then_some(key.version),
    }
}

fn answered(key: Option<v1::AccessKey>) -> Result<AccessKeyDescription, CallError> {
    key.map(describe).ok_or_else(|| CallError::BadAnswer("the access key is missing from the response".to_owned()))
}

/// On the wire, an empty list of patterns stands for all names, which is the opposite of what the caller means.
fn empty_patterns() -> CallError {
    let text = "a limit to streams or groups needs at least one pattern";
    CallError::Refused(WireError::new(Reason::InvalidArgument, text))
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
        self.create_access_key_with(key, KeyOptions { streams, ..KeyOptions::default() }).await
    }

    /// As [`Cluster::create_access_key`], with further settings.
    pub async fn create_access_key_with(&self, key: NewAccessKey, options: KeyOptions) -> Result<AccessKey, CallError> {
        let wanted = (key.allowed.clone(), options.streams.clone());
        let imported = key.import.as_ref().map(|(id, _)| id.clone());
        let was_there = match imported.filter(|_| wanted != (None, None)) {
            Some(id) => self.access_keys().await?.iter().any(|known| known.id == id),
            None => false,
        };
        let (made, secret) = self.request_access_key(key, options, None).await?;
        let made = AccessKey {
            id: made.id,
            secret,
            description: made.description,
            created_at: made.created,
            allowed: made.allowed,
            streams: made.streams,
            groups: made.groups,
            expires_at: made.expires_at,
            trust: made.trust,
            created_by_apply: made.created_by_apply,
            last_used_at: made.last_used_at,
            ..AccessKey::default()
        };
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

    /// Creates a role with the description and the actions of `rights`. It is listed, changed and deleted like an
    /// access key whose id is `name`.
    pub async fn create_role(
        &self,
        name: &str,
        trust: TrustRule,
        rights: NewAccessKey,
        options: KeyOptions,
    ) -> Result<AccessKeyDescription, CallError> {
        let key = NewAccessKey { import: Some((name.to_owned(), Secret::default())), ..rights };
        Ok(self.request_access_key(key, options, Some(trust)).await?.0)
    }

    async fn request_access_key(
        &self,
        key: NewAccessKey,
        options: KeyOptions,
        trust: Option<TrustRule>,
    ) -> Result<(AccessKeyDescription, Secret), CallError> {
        let KeyOptions { streams, groups, expires_at, created_by_apply } = options;
        if streams.iter().chain(&groups).any(BTreeSet::is_empty) {
            return Err(empty_patterns());
        }
        let (id, secret) = key.import.unwrap_or_else(|| (String::new(), Secret::new("")));
        let mut named = key.allowed.iter().flatten().filter_map(|action| action.split_once(':'));
        let needs = match named.any(|(action, _)| AccessKey::NAMED_ACTIONS.contains(&action)) {
            _ if trust.is_some() => Some((FeatureLevel::OWNERSHIP, "roles")),
            _ if created_by_apply => Some((FeatureLevel::OWNERSHIP, "access keys in definition files")),
            _ if groups.is_some() || expires_at.is_some() => {
                Some((FeatureLevel::OWNERSHIP, "access keys that expire or are restricted to specific groups"))
            }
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
            groups: groups.into_iter().flatten().collect(),
            expires_ms: expires_at.map(|at| at.0.max(1)),
            trust: trust.map(access_keys::to_trust),
            created_by_apply,
        };
        let call = |line| {
            let request = request.clone();
            async move { stub::cluster(version::checked(line, needs).await?).create_access_key(request).await }
        };
        let answer = self.client().call(Idempotency::NotIdempotent, call).await?;
        Ok((answered(answer.key)?, Secret::new(answer.secret)))
    }

    /// Changes an access key or a role. Open calls that it no longer allows are ended.
    pub async fn update_access_key(&self, id: &str, patch: KeyPatch) -> Result<AccessKeyDescription, CallError> {
        Ok(self.update_access_key_if(id, patch, false, None).await?.0)
    }

    /// As [`Cluster::update_access_key`], and replaces the secret with a random one, which it returns. For a role,
    /// this ends all sessions, and the returned secret is empty.
    pub async fn rotate_access_key(
        &self,
        id: &str,
        patch: KeyPatch,
    ) -> Result<(AccessKeyDescription, Secret), CallError> {
        self.update_access_key_if(id, patch, true, None).await
    }

    /// Updates a key, and rotates it with `generate_secret`, but fails unless `expected_version` is its present `version`.
    pub async fn update_access_key_if(
        &self,
        id: &str,
        patch: KeyPatch,
        generate_secret: bool,
        expected_version: Option<u64>,
    ) -> Result<(AccessKeyDescription, Secret), CallError> {
        if [&patch.streams, &patch.groups].contains(&&Edit::Set(BTreeSet::new())) {
            return Err(empty_patterns());
        }
        let request =
            v1::UpdateAccessKeyRequest { generate_secret, expected_version, ..access_keys::to_update(id, patch) };
        let needs = Some((FeatureLevel::OWNERSHIP, "changes of access keys"));
        let call = |line| {
            let request = request.clone();
            async move { stub::cluster(version::checked(line, needs).await?).update_access_key(request).await }
        };
        let idempotency = if generate_secret { Idempotency::NotIdempotent } else { Idempotency::Idempotent };
        let answer = self.client().call(idempotency, call).await?;
        Ok((answered(answer.key)?, Secret::new(answer.secret)))
    }

    /// Describes the credentials of this client. Returns `None` if the node runs a version that cannot.
    pub async fn describe_caller(&self) -> Result<Option<CallerDescription>, CallError> {
        let answer = self.ask_about_caller(&v1::DescribeCallerRequest::default()).await?;
        Ok(answer.map(|answer| CallerDescription {
            key: answer.key.map(describe),
            nodes_with_old_key_file: answer.nodes_with_old_key_file.into_iter().map(NodeId).collect(),
        }))
    }

    /// Whether the node would deny this client one of the actions, on a stream or on the cluster as a whole. Unlike an
    /// attempt, this adds no denial to the audit log. Returns `false` if the node runs a version that cannot answer.
    pub async fn would_deny(&self, actions: &[&str], stream: Option<StreamId>) -> Result<bool, CallError> {
        let actions = actions.iter().map(|action| (*action).to_owned()).collect();
        let request = v1::DescribeCallerRequest { actions, stream_id: stream.map(|id| id.0) };
        Ok(self.ask_about_caller(&request).await?.is_some_and(|answer| answer.would_deny))
    }

    async fn ask_about_caller(
        &self,
        request: &v1::DescribeCallerRequest,
    ) -> Result<Option<v1::DescribeCallerResponse>, CallError> {
        let call = |line| async move {
            match stub::cluster(line).describe_caller(request.clone()).await {
                // A node that checks access keys reports an unknown method as an invalid argument.
                Err(status) if matches!(status.code(), tonic::Code::Unimplemented | tonic::Code::InvalidArgument) => {
                    Ok(tonic::Response::new(None))
                }
                answer => answer.map(|response| response.map(Some)),
            }
        };
        self.client().call(Idempotency::Idempotent, call).await
    }

    /// All access keys and roles by id, without their secrets.
    pub async fn access_keys(&self) -> Result<Vec<AccessKeyDescription>, CallError> {
        let call = |line| async move { stub::cluster(line).list_access_keys(v1::ListAccessKeysRequest {}).await };
        let keys = self.client().call(Idempotency::Idempotent, call).await?.keys;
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
