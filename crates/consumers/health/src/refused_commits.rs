//! The groups of Kafka whose commits are refused. Clients commit in the background, and most only log such a failure.
//!
//! Holds: such a group is reported even if the catalog lacks it, which is the case until its first commit is accepted.

use std::sync::Arc;
use thalweg_catalog::{Catalog, FeatureLevel, Stream};
use thalweg_proto::v1::{ReaderKind, RefusedCommits};
use thalweg_types::{ReaderError, UnixMillis};

use crate::Health;
use crate::assess::Observation;

const NO_COORDINATOR: &str = "cannot check whether commits of Kafka groups are refused, because the controller's leader \
    is not responding: see `thalweg admin nodes`";

impl Health {
    /// The refused commits in these streams, or why they are unknown. It makes no call unless one of them is a topic.
    pub(crate) async fn refused_commits(
        &self,
        catalog: &Catalog,
        streams: &[&Arc<Stream>],
    ) -> Result<Vec<RefusedCommits>, String> {
        if streams.iter().all(|stream| stream.settings.partitions.is_none()) {
            return Ok(Vec::new());
        }
        let mut refused = match self.adviser.refused_commits().await {
            Some(refused) => refused,
            // A coordinator of an earlier release does not know the call.
            None if catalog.feature_level() < FeatureLevel::OWNERSHIP => Vec::new(),
            None => return Err(NO_COORDINATOR.to_owned()),
        };
        refused.retain(|refused| streams.iter().any(|stream| stream.name.as_str() == refused.stream_name));
        Ok(refused)
    }
}

/// Notes each refusal in its group, which is added if it was not observed.
pub(crate) fn add_refusals(all: &mut Vec<Observation>, refused: Vec<RefusedCommits>) {
    for RefusedCommits { stream_name, group, reason, last_ms } in refused {
        let is_it =
            |seen: &Observation| seen.kind == ReaderKind::Group && seen.name == group && seen.stream == stream_name;
        let place = all.iter().position(is_it).unwrap_or(all.len());
        if place == all.len() {
            all.push(Observation {
                kind: ReaderKind::Group,
                name: group,
                stream: stream_name,
                is_kafka: true,
                has_partial_counts: true,
                ..Observation::default()
            });
        }
        all[place].counts.error = Some(ReaderError::new("", UnixMillis(last_ms)));
        all[place].commit_refusal = Some(reason);
    }
}

#[cfg(test)]
mod tests {
    use thalweg_proto::v1::ReaderState;

    use super::*;
    use crate::assess::assess;

    #[test]
    fn a_group_whose_commits_are_refused_fails_whether_or_not_the_catalog_has_it() {
        let group = |stream: &str| Observation {
            kind: ReaderKind::Group,
            name: "billing".to_owned(),
            stream: stream.to_owned(),
            ..Observation::default()
        };
        let refused = |stream: &str| RefusedCommits {
            stream_name: stream.to_owned(),
            group: "billing".to_owned(),
            reason: "access key `app` lacks `CreateGroup`".to_owned(),
            last_ms: 5,
        };
        let mut all = vec![group("clicks"), group("orders")];
        add_refusals(&mut all, vec![refused("orders"), refused("refunds")]);
        let all = Vec::from_iter(all.into_iter().map(|seen| assess(seen.without_error_text(), UnixMillis(9))));
        let states = Vec::from_iter(all.iter().map(|health| (health.stream_name.as_str(), health.state())));
        assert_eq!(
            states,
            [("clicks", ReaderState::Active), ("orders", ReaderState::Failing), ("refunds", ReaderState::Failing)]
        );
        assert!(all[2].is_kafka && all[2].reason().ends_with("access key `app` lacks `CreateGroup`"), "{:?}", all[2]);
    }
}
