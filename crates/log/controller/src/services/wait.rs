//! Waits until this node's image satisfies a condition.

use std::sync::Arc;
use std::time::Duration;

use thalweg_catalog::{AccountPatch, Catalog, CatalogOperation};
use thalweg_proto::errors::{Reason, WireError};
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::metadata::MetadataMap;

use super::forward::{Forwarder, execute};
use crate::ClusterImage;

/// Pause between two attempts to confirm the catalog.
const CONFIRM_PAUSE: Duration = Duration::from_millis(100);

/// How long a mutation may take before its caller gets an error that says that the outcome is unknown, if the client
/// sets no time limit.
pub(super) const MUTATION_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest time limit that a client can set.
const CLIENT_TIMEOUT_MAX: Duration = Duration::from_secs(3600);
/// The answer leaves this much before the client's time limit, so that it arrives in time.
const ANSWER_TRAVEL_TIME: Duration = Duration::from_millis(250);

/// The time limit of a call: slightly less than the time for which its client waits (`grpc-timeout`), or
/// `default` if the client sets none.
pub(crate) fn time_limit(metadata: &MetadataMap, default: Duration) -> Duration {
    let given = metadata.get("grpc-timeout").and_then(|given| grpc_timeout(given.to_str().ok()?));
    given.map_or(default, |given| given.min(CLIENT_TIMEOUT_MAX).saturating_sub(ANSWER_TRAVEL_TIME.min(given / 4)))
}

/// Parses a `grpc-timeout`: at most eight digits and a unit.
fn grpc_timeout(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let amount = Some(digits).filter(|digits| digits.len() <= 8 && digits.bytes().all(|byte| byte.is_ascii_digit()));
    let amount: u64 = amount?.parse().ok()?;
    match unit {
        "H" => Some(Duration::from_secs(amount * 3600)),
        "M" => Some(Duration::from_secs(amount * 60)),
        "S" => Some(Duration::from_secs(amount)),
        "m" => Some(Duration::from_millis(amount)),
        "u" => Some(Duration::from_micros(amount)),
        "n" => Some(Duration::from_nanos(amount)),
        _ => None,
    }
}

/// Returns a catalog that contains everything committed before this call. Waits for as long as the
/// controller has no leader.
pub(crate) async fn confirmed(forwarder: &Forwarder) -> Arc<Catalog> {
    loop {
        match confirmed_by(forwarder, Instant::now() + MUTATION_TIMEOUT).await {
            Ok(catalog) => return catalog,
            Err(error) => tracing::debug!(%error.message, "cannot confirm the catalog yet"),
        }
        tokio::time::sleep(CONFIRM_PAUSE).await;
    }
}

/// As [`confirmed`], for a caller that waits until the deadline only.
pub(crate) async fn confirmed_by(forwarder: &Forwarder, deadline: Instant) -> Result<Arc<Catalog>, WireError> {
    let image = &forwarder.node.image;
    let nothing = CatalogOperation::UpdateAccount { patch: AccountPatch::default() };
    let answer = execute(forwarder, &nothing, deadline).await?;
    seen(image, deadline, answer.revision).await?;
    Ok(image.borrow().catalog.clone())
}

/// Waits until `look` finds a value in the image. At the deadline it returns a timeout with the text of
/// `late`, which describes what is still missing. The change itself is committed already, so this
/// timeout is no refusal.
pub(crate) async fn until<T>(
    image: &watch::Sender<Arc<ClusterImage>>,
    deadline: Instant,
    mut look: impl FnMut(&ClusterImage) -> Option<T>,
    late: impl FnOnce(&ClusterImage) -> String,
) -> Result<T, WireError> {
    let mut image = image.subscribe();
    loop {
        let now = image.borrow_and_update().clone();
        if let Some(found) = look(&now) {
            return Ok(found);
        }
        if tokio::time::timeout_at(deadline, image.changed()).await.is_err() {
            return Err(WireError::new(Reason::Timeout, late(&now)));
        }
    }
}

/// Waits until the revision of the image is at least `revision`.
pub(crate) async fn seen(
    image: &watch::Sender<Arc<ClusterImage>>,
    deadline: Instant,
    revision: u64,
) -> Result<(), WireError> {
    let look = |image: &ClusterImage| (image.catalog.revision() >= revision).then_some(());
    until(image, deadline, look, |image| {
        format!(
            "the change was applied, but this node's catalog is still at revision {} instead of {revision}",
            image.catalog.revision()
        )
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_waits_as_long_as_its_client_and_answers_before_that_gives_up() {
        let time_limit = |given: Option<&str>| {
            let mut metadata = MetadataMap::new();
            given.map(|given| metadata.insert("grpc-timeout", given.parse().unwrap()));
            time_limit(&metadata, Duration::from_secs(10))
        };
        let ms = Duration::from_millis;
        assert_eq!(time_limit(None), ms(10_000));
        assert_eq!(time_limit(Some("120S")), ms(119_750));
        assert_eq!(time_limit(Some("400m")), ms(300));
        assert_eq!(time_limit(Some("2M")), time_limit(Some("120000m")));
        assert_eq!(time_limit(Some("99999999H")), ms(3_599_750));
        for senseless in ["", "S", "10", "-1S", "123456789S", "1 S", "\u{7f}"] {
            let given = senseless.parse::<tonic::metadata::MetadataValue<_>>().is_ok();
            assert_eq!(time_limit(given.then_some(senseless)), ms(10_000), "{senseless:?}");
        }
    }
}
