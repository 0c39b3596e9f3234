//! Quotas: the limits of an access key, or of all streams whose names share a prefix, and their usage.

pub use thalweg_catalog::{Quota, QuotaCounts, QuotaLimits, QuotaSubject};
use thalweg_proto::errors::WireError;
pub use thalweg_proto::v1::QuotaTraffic;
use thalweg_proto::{quotas, v1};
use tokio::time::Instant;

use crate::Client;
use crate::transport::call::ask_line_at;
use crate::transport::retry::{CallChannel, CallError, Idempotency};
use crate::transport::{stub, version};

/// Calls about quotas. Made by [`Client::quotas`].
#[derive(Clone, Debug)]
pub struct Quotas {
    client: Client,
}

/// A quota, and how much of it is in use.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct QuotaUsage {
    /// The quota.
    pub quota: Quota,
    /// The writes of the last ten seconds.
    pub write: QuotaTraffic,
    /// The reads of the last ten seconds.
    pub read: QuotaTraffic,
    /// The size of the prefix's streams; 0 for an access key.
    pub stored_bytes: u64,
    /// The number of those streams.
    pub streams: u32,
    /// Their open and planned shards.
    pub shards: u32,
    /// Why the quota limits nothing at present, for example because its access key does not exist.
    pub warning: Option<String>,
    /// Whether this client's traffic counts towards the quota.
    pub applies_to_caller: bool,
    /// Changes with the quota's settings. Earlier releases report none.
    pub version: Option<u64>,
}

impl QuotaUsage {
    fn of(message: v1::QuotaUsage) -> Result<QuotaUsage, CallError> {
        let v1::QuotaUsage { quota, write, read, stored_bytes, streams, shards, warning, applies_to_caller, version } =
            message;
        Ok(QuotaUsage {
            quota: quota_of(quota)?,
            write: write.unwrap_or_default(),
            read: read.unwrap_or_default(),
            stored_bytes,
            streams,
            shards,
            warning: Some(warning).filter(|warning| !warning.is_empty()),
            applies_to_caller,
            version: (version > 0).then_some(version),
        })
    }

    /// Whether the streams have reached the size limit, and refuse writes.
    pub fn is_full(&self) -> bool {
        self.quota.limits.stored_bytes.is_some_and(|limit| self.stored_bytes >= limit)
    }

    /// The state in one word: `full`, `throttled`, `inactive` or `ok`.
    pub fn state(&self) -> &'static str {
        if self.is_full() {
            "full"
        } else if self.write.is_throttled || self.read.is_throttled {
            "throttled"
        } else if self.warning.is_some() {
            "inactive"
        } else {
            "ok"
        }
    }

    /// The limits on streams and shards that the usage exceeds, as after a restore, with the remedies.
    pub fn excesses(&self) -> Vec<String> {
        let Quota { name, subject, limits } = &self.quota;
        let text = |(resource, used, limit): (&str, u32, Option<u32>)| {
            let limit = limit.filter(|limit| used > *limit)?;
            Some(format!(
                "quota `{name}` ({subject}) limits the number of {resource} to {limit}, with {used} in use, so it \
                 refuses new ones: remove some, or raise the limit with `thalweg quota change {name} --max-{resource}`"
            ))
        };
        let counts = [("streams", self.streams, limits.streams), ("shards", self.shards, limits.shards)];
        counts.into_iter().filter_map(text).collect()
    }

    /// How the quota holds its team back at present, with the remedies.
    pub fn problems(&self) -> Vec<String> {
        let Quota { name, subject, .. } = &self.quota;
        let causes = [
            (self.is_full(), "is full and refuses writes: trim or delete streams", "--max-size"),
            (self.write.is_throttled, "is throttling writes: slow the producers down", "--write-rate"),
            (self.read.is_throttled, "is throttling reads: let the consumers catch up", "--read-rate"),
        ];
        let text = |(_, what, flag): (bool, &str, &str)| {
            format!("quota `{name}` ({subject}) {what}, or raise the limit with `thalweg quota change {name} {flag}`")
        };
        causes.into_iter().filter(|(applies, ..)| *applies).map(text).collect()
    }
}

pub(super) fn quota_of(message: Option<v1::Quota>) -> Result<Quota, CallError> {
    quotas::quota(message).map_err(|error| CallError::BadAnswer(error.message))
}

impl Client {
    /// Calls about quotas.
    pub fn quotas(&self) -> Quotas {
        Quotas { client: self.clone() }
    }
}

impl Quotas {
    /// Creates a quota, or replaces the one with the same name. Only administrators may do so.
    pub async fn put(&self, quota: &Quota) -> Result<(), CallError> {
        self.put_if(quota, None).await
    }

    /// As [`Self::put`], but fails unless `expected_version` is the present `version`, or 0 for a new name.
    pub async fn put_if(&self, quota: &Quota, expected_version: Option<u64>) -> Result<(), CallError> {
        let request = &v1::PutQuotaRequest { quota: Some(quotas::to_quota(quota)), expected_version };
        let call = |line: CallChannel| async move {
            version::or_not_upgraded(stub::quotas(line).put_quota(request.clone()).await, "quotas")
        };
        self.client.call(Idempotency::IdempotentAndSlow, call).await.map(drop)
    }

    /// Deletes a quota, if it exists. Only administrators may do so.
    pub async fn delete(&self, name: &str) -> Result<(), CallError> {
        let request = &v1::DeleteQuotaRequest { name: name.to_owned() };
        let call = |line: CallChannel| async move {
            version::or_not_upgraded(stub::quotas(line).delete_quota(request.clone()).await, "quotas")
        };
        self.client.call(Idempotency::IdempotentAndSlow, call).await.map(drop)
    }

    /// The quotas of this client's access key and of its streams, by name. An administrator sees all quotas.
    pub async fn list(&self) -> Result<Vec<QuotaUsage>, CallError> {
        self.listed(false).await
    }

    /// All quotas, by name. Fails unless the client is an administrator.
    pub async fn list_all(&self) -> Result<Vec<QuotaUsage>, CallError> {
        self.listed(true).await
    }

    async fn listed(&self, require_all: bool) -> Result<Vec<QuotaUsage>, CallError> {
        let call = |line: CallChannel| async move {
            version::or_default(stub::quotas(line).list_quotas(v1::ListQuotasRequest { require_all }).await)
        };
        self.client.call(Idempotency::Idempotent, call).await?.quotas.into_iter().map(QuotaUsage::of).collect()
    }

    /// For nodes: sends this node's traffic to the node at `address`, once.
    #[doc(hidden)]
    pub async fn report(
        &self,
        address: &str,
        request: v1::ReportQuotasRequest,
        deadline: Instant,
    ) -> Result<(), WireError> {
        let ask = |line| async move { stub::quotas(line).report_quotas(request).await };
        ask_line_at(&self.client, address, "answer", deadline, ask).await.map(drop)
    }
}
