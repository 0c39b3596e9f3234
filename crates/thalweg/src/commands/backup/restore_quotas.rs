//! Restores the quotas of a backup. They follow the streams, which may exceed a limit that was lowered after their creation.

use thalweg_client::quotas::{Quota, QuotaUsage};
use thalweg_client::{CallError, Client, Reason};
use thalweg_types::visible;

use crate::output::tell;

/// Creates the quotas that the cluster lacks, and reports those that it refuses or that the streams exceed.
pub(super) async fn all(client: &Client, saved: &[Quota]) -> Result<(), CallError> {
    if saved.is_empty() {
        return Ok(());
    }
    let existing = client.quotas().list_all().await?;
    for quota in saved {
        let name = visible(&quota.name);
        if existing.iter().any(|known| known.quota.name == quota.name) {
            tell(&format!("quota `{name}` already exists and was not changed"));
            continue;
        }
        match client.quotas().put(quota).await {
            Ok(()) => tell(&format!("restored quota `{name}`")),
            // For example, a test cluster may not require access keys, or may have an overlapping quota.
            Err(error) if matches!(error.reason(), Some(Reason::InvalidArgument | Reason::InUse)) => {
                tell(&format!("warning: quota `{name}` was not restored: {error}"));
            }
            Err(error) => return Err(error),
        }
    }
    for excess in client.quotas().list_all().await?.iter().flat_map(QuotaUsage::excesses) {
        tell(&format!("warning: {excess}"));
    }
    Ok(())
}
