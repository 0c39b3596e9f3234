//! The problems and the counts that follow from a node's findings. Pure.
//!
//! Holds: the number of problems is bounded. Every caller sees a problem's `text`, so only `admin_text` names
//! streams and readers.

use std::collections::BTreeSet;

use thalweg_catalog::UnhandledRecords;
use thalweg_controller::DetailedProblem;
use thalweg_input::time;
use thalweg_proto::v1::{Disagreement, HiddenRecords, RepairedGap, ReplicaFindings};
use thalweg_shard::agreement::Gap;
use thalweg_types::{ShardId, StreamId, UnixMillis, visible};

/// Shards for which a node reports the same kind of problem. The others are only counted.
const SHARDS_MAX: usize = 5;
const READERS_MAX: usize = 20;
const LIST_COMMAND: &str = "`thalweg admin replicas ls`";
/// A Kafka group has positions in partitions, so it cannot be moved in a single shard.
const KAFKA_SEEK: &str = "group of Kafka";
/// The prefix of a reader's name, what such a reader is called, and the command that moves it. Others are groups.
const READER_KINDS: [(&str, &str, &str); 5] = [
    (Gap::KAFKA_PREFIX, "Kafka group", KAFKA_SEEK),
    ("queue:", "queue", "queue"),
    ("deliver:", "delivery", "deliver"),
    ("trigger:", "trigger", "trigger"),
    (UnhandledRecords::KCL_PREFIX, "KCL application", "group"),
];

/// The findings of a node in numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    pub(crate) disputed_shards: usize,
    pub(crate) is_catalog_disputed: bool,
    pub(crate) hiding_replicas: usize,
    pub(crate) failing_repairs: usize,
    pub(crate) pending_copies: u64,
    pub(crate) unacknowledged_gaps: usize,
}

impl Counts {
    pub(super) fn of(replicas: &[ReplicaFindings], catalog: Option<&Disagreement>) -> Counts {
        Counts {
            disputed_shards: replicas.iter().filter(|replica| replica.disagreement.is_some()).count(),
            is_catalog_disputed: catalog.is_some(),
            hiding_replicas: replicas.iter().filter(|replica| replica.hidden.is_some()).count(),
            failing_repairs: replicas.iter().filter(|replica| !replica.repair_error.is_empty()).count(),
            pending_copies: replicas.iter().map(|replica| replica.pending_copies).sum(),
            unacknowledged_gaps: replicas.iter().filter_map(open_gap).count(),
        }
    }
}

/// The gap of a replica, unless it is acknowledged.
pub(super) fn open_gap(replica: &ReplicaFindings) -> Option<&RepairedGap> {
    replica.gap.as_ref().filter(|gap| !gap.is_acknowledged)
}

/// One kind of problem of a shard.
struct Kind {
    /// Completes "N more shards on this node".
    summary: &'static str,
    /// Whether all replicas of a shard report it.
    is_replicated: bool,
    /// The text for everyone and the text for administrators, if the replica has the problem.
    describe: fn(&ReplicaFindings, ShardId) -> Option<(String, String)>,
}

const KINDS: [Kind; 4] = [
    Kind { summary: "have replicas that disagree", is_replicated: true, describe: disputed },
    Kind { summary: "have hidden records", is_replicated: false, describe: hiding },
    Kind { summary: "cannot be repaired", is_replicated: false, describe: failing },
    Kind { summary: "have a gap to acknowledge", is_replicated: true, describe: repaired },
];

/// All problems of the topic `agreement`.
pub(super) fn problems(replicas: &[ReplicaFindings], catalog: Option<&Disagreement>) -> Vec<DetailedProblem> {
    let mut problems = Vec::from_iter(catalog.map(of_catalog));
    for kind in &KINDS {
        let mut of_kind = replicas.iter().filter_map(|replica| of_shard(kind, replica));
        problems.extend(of_kind.by_ref().take(SHARDS_MAX));
        let more = of_kind.count();
        if more > 0 {
            let text = format!("{more} more shards on this node {}; {LIST_COMMAND} lists them all", kind.summary);
            problems.push(DetailedProblem { text, ..DetailedProblem::default() });
        }
    }
    problems
}

fn of_shard(kind: &Kind, replica: &ReplicaFindings) -> Option<DetailedProblem> {
    let shard = replica.shard?;
    let (text, admin_text) = (kind.describe)(replica, ShardId(shard.shard))?;
    Some(DetailedProblem {
        stream: Some((StreamId(shard.stream_id), replica.stream_name.clone())),
        subject: kind.is_replicated.then(|| format!("{}/{} {}", shard.stream_id, shard.shard, kind.summary)),
        text,
        admin_text,
    })
}

fn of_catalog(disagreement: &Disagreement) -> DetailedProblem {
    DetailedProblem {
        subject: Some("catalog".to_owned()),
        text: format!(
            "the replicas of the catalog disagree {}, so a change of the controller's leader may change streams, \
             access keys or settings. Decide which side is right, and replace the disks of the other nodes one at a \
             time, as the runbook ThalwegReplicasDisagree describes",
            describe_disagreement(disagreement)
        ),
        ..DetailedProblem::default()
    }
}

fn disputed(replica: &ReplicaFindings, shard: ShardId) -> Option<(String, String)> {
    let text = format!(
        "the replicas of {shard} disagree {}, so readers may get different results from them. The shard's tiering and \
         compaction are held, and none of its replicas is removed",
        describe_disagreement(replica.disagreement.as_ref()?)
    );
    let remedy = format!(
        "Do not replace a disk, because the minority may be right. Run `thalweg admin replicas reconcile {} {} --trust \
         NODE`, which keeps the records of all replicas, and the reader positions, queues and lease tables of NODE. If the \
         stream is tiered, follow the runbook ThalwegReplicasDisagree instead, because records could be lost",
        replica.stream_name, shard.0
    );
    Some((text, remedy))
}

fn hiding(replica: &ReplicaFindings, shard: ShardId) -> Option<(String, String)> {
    let text = format!(
        "this node's replica of {shard} hides {}, because an earlier version wrongly rejected them. They are still in \
         its log, and are restored when the upgrade of all nodes is final and all replicas of the shard are running. \
         Finish the upgrade, and do not drain or replace nodes until then",
        describe_records(replica.hidden.as_ref()?)
    );
    Some((text, String::new()))
}

fn failing(replica: &ReplicaFindings, shard: ShardId) -> Option<(String, String)> {
    let error = Some(&replica.repair_error).filter(|error| !error.is_empty())?;
    let text = format!("the repair of {shard} keeps failing, so readers may still miss records");
    Some((text, format!("The leader retries until you have removed the cause: {error}")))
}

fn repaired(replica: &ReplicaFindings, shard: ShardId) -> Option<(String, String)> {
    let gap = open_gap(replica)?;
    let restored = gap.restored.unwrap_or_default();
    let moved = match (gap.moved_records, replica.pending_copies) {
        (0, _) => "All are at their original positions".to_owned(),
        (moved, 0) => format!("{moved} of them were appended again at new positions, out of the order of their keys"),
        (moved, _) => format!("{moved} of them are being appended at new positions, out of the order of their keys"),
    };
    let text = format!(
        "a repair has restored {} in {shard}, which readers and backups may have missed. {moved}",
        describe_records(&restored)
    );
    let stream = &replica.stream_name;
    let start = time::format(UnixMillis(restored.first_arrived_ms));
    let readers = match &*gap.readers {
        [] => format!("No group or job has passed the gap; other readers must read again from {start}"),
        readers => format!(
            "These readers may have passed the gap: {}. To process the records, move each one back with {}",
            describe_readers(readers),
            seek_commands(readers, stream, shard, &start)
        ),
    };
    let remedy = format!(
        "{readers}. Take a new backup, and load the stream again on standbys. Then run `thalweg admin replicas \
         acknowledge {stream}`"
    );
    Some((text, remedy))
}

/// What differs and between which nodes, in words that follow "disagree".
pub fn describe_disagreement(disagreement: &Disagreement) -> String {
    let sides = disagreement.sides.iter().map(|side| {
        let nodes = Vec::from_iter(side.node_ids.iter().map(u64::to_string));
        format!("{} {}", if nodes.len() == 1 { "node" } else { "nodes" }, nodes.join(", "))
    });
    format!("on the {} ({})", disagreement.parts.join(", "), Vec::from_iter(sides).join(" against "))
}

fn describe_records(records: &HiddenRecords) -> String {
    let [first, last] = [records.first_arrived_ms, records.last_arrived_ms].map(|ms| time::format(UnixMillis(ms)));
    let plural = if records.records == 1 { "" } else { "s" };
    format!("{} record{plural} that arrived from {first} to {last}", records.records)
}

/// What the reader is called, its own name, and the command that moves it.
fn kind_of(reader: &str) -> (&'static str, &str, &'static str) {
    let known =
        READER_KINDS.iter().find_map(|(prefix, noun, command)| Some((*noun, reader.strip_prefix(prefix)?, *command)));
    known.unwrap_or(("group", reader, "group"))
}

/// The first readers of a gap, each with its kind.
pub fn describe_readers(readers: &[String]) -> String {
    let named = readers.iter().take(READERS_MAX).map(|reader| {
        let (noun, name, _) = kind_of(reader);
        format!("{noun} `{}`", visible(name))
    });
    let more = (readers.len() > READERS_MAX)
        .then(|| format!("and {} more, which `thalweg admin replicas ls -o json` lists", readers.len() - READERS_MAX));
    Vec::from_iter(named.chain(more)).join(", ")
}

fn seek_commands(readers: &[String], stream: &str, shard: ShardId, start: &str) -> String {
    let commands = BTreeSet::from_iter(readers.iter().map(|reader| kind_of(reader).2));
    let lines = commands.iter().map(|command| match *command {
        "group" => format!("`thalweg group seek NAME --stream {stream} --shard {} --to {start}`", shard.0),
        KAFKA_SEEK => format!("`thalweg group seek NAME --stream {stream} --to {start}` for a stopped Kafka group"),
        job => format!("`thalweg {job} seek NAME --to {start}`"),
    });
    let lines = Vec::from_iter(lines).join(" or ");
    format!("{lines}. A seek also moves forward, so use an earlier time for a reader that still lags behind this one")
}

#[cfg(test)]
mod tests {
    use thalweg_proto::v1::{AgreeingNodes, ShardRef};

    use super::*;

    const RECORDS: HiddenRecords =
        HiddenRecords { first_index: 4, first_arrived_ms: 1_000, last_arrived_ms: 61_000, records: 5 };

    fn replica(shard: u32) -> ReplicaFindings {
        let shard = Some(ShardRef { stream_id: 7, shard });
        ReplicaFindings { shard, stream_name: "orders".into(), ..ReplicaFindings::default() }
    }

    fn gap(readers: &[&str]) -> RepairedGap {
        let readers = readers.iter().map(|reader| (*reader).to_owned()).collect();
        RepairedGap { restored: Some(RECORDS), moved_records: 2, readers, ..RepairedGap::default() }
    }

    fn with_everything(shard: u32) -> ReplicaFindings {
        let sides = [vec![1, 2], vec![3]].map(|node_ids| AgreeingNodes { node_ids }).into();
        ReplicaFindings {
            disagreement: Some(Disagreement { log_index: 9, parts: vec!["queues".into()], sides }),
            gap: Some(gap(&["billing"])),
            hidden: Some(RECORDS),
            repair_error: "stream `orders` is full".into(),
            ..replica(shard)
        }
    }

    #[test]
    fn a_gap_names_its_records_its_readers_and_every_step_until_it_is_acknowledged() {
        let mut found =
            ReplicaFindings { gap: Some(gap(&["billing", "queue:mail", "kcl:audit", "kafka:kg"])), ..replica(3) };
        let [problem] = &problems(std::slice::from_ref(&found), None)[..] else { panic!() };
        let text = format!("{}. {}", problem.text, problem.admin_text);
        for expected in [
            "5 records that arrived from 1970-01-01T00:00:01.000Z to 1970-01-01T00:01:01.000Z in shardId-000000000003",
            "2 of them were appended again",
            "group `billing`, queue `mail`, KCL application `audit`, Kafka group `kg`",
            "`thalweg group seek NAME --stream orders --to 1970-01-01T00:00:01.000Z` for a stopped Kafka group",
            "`thalweg group seek NAME --stream orders --shard 3 --to 1970-01-01T00:00:01.000Z`",
            "`thalweg queue seek NAME --to 1970-01-01T00:00:01.000Z`",
            "new backup",
            "standbys",
            "`thalweg admin replicas acknowledge orders`",
        ] {
            assert!(text.contains(expected), "{expected}: {text}");
        }
        found.gap = Some(RepairedGap { is_acknowledged: true, ..gap(&[]) });
        let found = [found];
        assert_eq!((problems(&found, None), Counts::of(&found, None)), (Vec::new(), Counts::default()));
    }

    #[test]
    fn the_text_for_every_caller_names_no_stream_and_no_reader() {
        let reported = problems(&[with_everything(0)], None);
        assert_eq!(reported.len(), KINDS.len());
        assert!(reported[0].text.contains("disagree on the queues (nodes 1, 2 against node 3)"), "{reported:?}");
        for DetailedProblem { text, .. } in reported {
            assert!(!text.contains("orders") && !text.contains("billing"), "{text}");
        }
    }

    #[test]
    fn thousands_of_shards_and_readers_make_a_short_report_and_are_all_counted() {
        let replicas = Vec::from_iter((0..3_000).map(with_everything));
        let reported = problems(&replicas, None);
        assert_eq!(reported.len(), KINDS.len() * (SHARDS_MAX + 1));
        assert!(reported[SHARDS_MAX].text.starts_with("2995 more shards on this node have replicas that disagree"));
        assert_eq!(Counts::of(&replicas, None).disputed_shards, 3_000);
        let readers = Vec::from_iter((0..3_000).map(|number| format!("group-{number}")));
        assert!(describe_readers(&readers).contains("group `group-19`, and 2980 more"));
    }
}
