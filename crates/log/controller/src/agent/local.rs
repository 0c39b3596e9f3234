//! Copies the leaders that this node's own replicas know into the image at once. So routing stays up to
//! date while the controller has no leader.

use std::sync::Arc;

use thalweg_catalog::{ReplicaReport, ReplicaReports, changed};
use thalweg_types::GroupId;
use tokio::sync::watch;

use crate::{ClusterImage, Leader};

/// Follows this node's observations for as long as it runs.
pub(crate) async fn run(
    image: watch::Sender<Arc<ClusterImage>>,
    mut observations: watch::Receiver<Arc<ReplicaReports>>,
) {
    let mut noted: Arc<ReplicaReports> = Arc::default();
    loop {
        let now = observations.borrow_and_update().clone();
        let leaders = changed_leaders(&noted, &now);
        image.send_if_modified(|image| note(image, &leaders));
        noted = now;
        if observations.changed().await.is_err() {
            return;
        }
    }
}

/// Returns the groups whose leader changed, according to the replicas on this node.
fn changed_leaders(before: &ReplicaReports, now: &ReplicaReports) -> Vec<(GroupId, Leader)> {
    let leader = |report: &ReplicaReport| Some(Leader { term: report.term, node: report.leader? });
    let learned = |(group, old, new): (&GroupId, Option<&ReplicaReport>, Option<&ReplicaReport>)| {
        let (old, new) = (old.and_then(leader), new.and_then(leader)?);
        (old != Some(new)).then_some((*group, new))
    };
    changed(before, now).filter_map(learned).collect()
}

fn note(image: &mut Arc<ClusterImage>, leaders: &[(GroupId, Leader)]) -> bool {
    let newer: Vec<_> = leaders.iter().filter(|(group, leader)| image.is_news(*group, *leader)).copied().collect();
    if !newer.is_empty() {
        Arc::make_mut(image).leaders.extend(newer.iter().copied());
    }
    !newer.is_empty()
}

#[cfg(test)]
mod tests {
    use thalweg_types::NodeId;

    use super::*;

    fn led_by(leader: Option<u64>, term: u64) -> ReplicaReport {
        ReplicaReport { leader: leader.map(NodeId), term, ..ReplicaReport::default() }
    }

    #[test]
    fn only_a_newer_leader_replaces_what_the_controller_said() {
        let reports = |all: [ReplicaReport; 4]| (1..).map(GroupId).zip(all).collect::<ReplicaReports>();
        let before = reports([led_by(Some(1), 5), led_by(Some(1), 5), led_by(None, 1), led_by(None, 1)]);
        let now = reports([led_by(Some(1), 5), led_by(None, 6), led_by(Some(2), 4), led_by(Some(2), 2)]);
        let mut image = Arc::new(ClusterImage::default());
        let said = Leader { term: 3, node: NodeId(9) };
        Arc::make_mut(&mut image).leaders = (1..=4).map(|group| (GroupId(group), said)).collect();
        assert!(note(&mut image, &changed_leaders(&before, &now)));
        let leaders: Vec<u64> = image.leaders.values().map(|leader| leader.node.0).collect();
        assert_eq!(leaders, [9, 9, 2, 9]);
        assert!(!note(&mut image, &changed_leaders(&now, &now)));
    }
}
