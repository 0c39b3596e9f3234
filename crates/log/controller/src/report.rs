//! The encoding of what a node reports to the controller.

use thalweg_catalog::{ClientDemands, KeyEpochs, ReplicaReport, ReplicaReports, Stance, WriteRate, changed};
use thalweg_proto::{convert, peer};
use thalweg_types::{GroupId, NodeId};

/// Encodes what the settings of a node demand of clients.
pub(crate) fn demands_to_wire(demands: &ClientDemands) -> peer::ClientDemands {
    let stance = |stance| match stance {
        Stance::Silent => peer::Stance::Unspecified.into(),
        Stance::Waived => peer::Stance::Waived.into(),
        Stance::Made => peer::Stance::Made.into(),
    };
    let ClientDemands { access_key, tls, certificate } = *demands;
    peer::ClientDemands { access_key: stance(access_key), tls: stance(tls), certificate: stance(certificate) }
}

/// Decodes what the settings of a node demand of clients.
pub(crate) fn demands_from_wire(wire: &peer::ClientDemands) -> ClientDemands {
    let stance = |stance| match stance {
        peer::Stance::Unspecified => Stance::Silent,
        peer::Stance::Waived => Stance::Waived,
        peer::Stance::Made => Stance::Made,
    };
    ClientDemands {
        access_key: stance(wire.access_key()),
        tls: stance(wire.tls()),
        certificate: stance(wire.certificate()),
    }
}

/// Encodes one line of a report. `None` means that the replica is gone.
pub(crate) fn to_wire(group: GroupId, report: Option<&ReplicaReport>) -> peer::ReplicaReport {
    let Some(report) = report else {
        return peer::ReplicaReport { group: group.0, ..peer::ReplicaReport::default() };
    };
    peer::ReplicaReport {
        group: group.0,
        leader: report.leader.map_or(0, |leader| leader.0),
        // A replica that exists always reports a term above 0, even before its first election.
        term: report.term.max(1),
        voters: report.voters.iter().map(|node| node.0).collect(),
        learners: report.learners.iter().map(|node| node.0).collect(),
        placed: report.placed,
        ready: report.ready,
        sealed_at: report.sealed_at.map_or_else(String::new, |at| at.to_string()),
        end_offsets: report.end_offsets.clone(),
        expired: report.expired,
        behind: report.behind,
        fenced_key_epoch: report.key_epochs.fenced,
        oldest_key_epoch: report.key_epochs.oldest,
        write: report
            .write
            .map(|rate| peer::WriteRate { bytes_per_s: rate.bytes_per_s, records_per_s: rate.records_per_s }),
    }
}

/// Decodes one line of a report. `None` means that the replica is gone.
pub(crate) fn from_wire(line: &peer::ReplicaReport) -> (GroupId, Option<ReplicaReport>) {
    let group = GroupId(line.group);
    if line.term == 0 {
        return (group, None);
    }
    let report = ReplicaReport {
        leader: (line.leader != 0).then_some(NodeId(line.leader)),
        term: line.term,
        voters: line.voters.iter().copied().map(NodeId).collect(),
        learners: line.learners.iter().copied().map(NodeId).collect(),
        placed: line.placed,
        ready: line.ready,
        sealed_at: convert::sequence_number(&line.sealed_at).ok(),
        end_offsets: line.end_offsets.clone(),
        expired: line.expired,
        behind: line.behind,
        key_epochs: KeyEpochs { fenced: line.fenced_key_epoch, oldest: line.oldest_key_epoch },
        write: line.write.map(|rate| WriteRate { bytes_per_s: rate.bytes_per_s, records_per_s: rate.records_per_s }),
    };
    (group, Some(report))
}

/// The lines that differ between `before` and `after`, including those of replicas that are gone.
pub(crate) fn changes(before: &ReplicaReports, after: &ReplicaReports) -> Vec<peer::ReplicaReport> {
    changed(before, after).map(|(group, _, report)| to_wire(*group, report)).collect()
}

#[cfg(test)]
mod tests {
    use thalweg_types::{SequenceNumber, ShardId, UnixMillis};

    use super::*;

    fn leading() -> ReplicaReport {
        ReplicaReport {
            leader: Some(NodeId(1)),
            term: 3,
            voters: [1, 2, 3].map(NodeId).into(),
            learners: [4].map(NodeId).into(),
            placed: Some(17),
            ready: true,
            sealed_at: Some(SequenceNumber::shard_start(UnixMillis(9_000), ShardId(2))),
            end_offsets: vec![7, 0],
            expired: true,
            behind: true,
            key_epochs: KeyEpochs { fenced: 3, oldest: 2 },
            write: Some(WriteRate { bytes_per_s: 70_000, records_per_s: 0 }),
        }
    }

    #[test]
    fn a_report_survives_the_wire() {
        assert_eq!(from_wire(&to_wire(GroupId(7), Some(&leading()))), (GroupId(7), Some(leading())));
    }

    #[test]
    fn the_demands_of_a_node_survive_the_wire() {
        let demands = ClientDemands { access_key: Stance::Made, tls: Stance::Waived, certificate: Stance::Silent };
        assert_eq!(demands_from_wire(&demands_to_wire(&demands)), demands);
    }

    #[test]
    fn changes_applied_to_the_old_reports_give_the_new_ones() {
        let follower = ReplicaReport { leader: Some(NodeId(2)), term: 1, ..ReplicaReport::default() };
        let before = [(GroupId(1), leading()), (GroupId(2), leading()), (GroupId(3), follower.clone())];
        let after = [(GroupId(1), leading()), (GroupId(2), follower.clone()), (GroupId(4), follower)];
        let (before, after) = (ReplicaReports::from_iter(before), ReplicaReports::from_iter(after));
        let mut replayed = before.clone();
        for line in changes(&before, &after) {
            match from_wire(&line) {
                (group, Some(report)) => drop(replayed.insert(group, report)),
                (group, None) => drop(replayed.remove(&group)),
            }
        }
        assert_eq!(replayed, after);
        assert!(changes(&after, &after).is_empty());
    }
}
