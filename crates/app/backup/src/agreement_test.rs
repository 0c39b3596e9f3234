//! Which findings cause a warning, and which objects later backups still use.

use thalweg_client::internal::agreement::{Disagreement, HiddenRecords, RepairedGap};
use thalweg_types::NodeId;

use super::*;
use crate::compacted::compacted_test::topic;
use crate::layout::{ObjectKind, RecordObject};
use crate::written::{Part, WrittenObjects};

fn disputed() -> ShardFindings {
    ShardFindings { disagreement: Some(Disagreement::default()), ..ShardFindings::default() }
}

fn repaired(first_index: u64, repaired_ms: u64) -> ShardFindings {
    let restored = Some(HiddenRecords { first_index, ..HiddenRecords::default() });
    ShardFindings {
        gap: Some(RepairedGap { restored, repaired_ms, ..RepairedGap::default() }),
        ..ShardFindings::default()
    }
}

/// The folder of a shard whose records below index 10 are tiered.
struct Folder {
    store: Store,
    path: Path,
    backups: u8,
    retired: Retirement,
}

impl Folder {
    /// With the objects 2..10, 10..20 and 20..30.
    async fn new(store: Store) -> Folder {
        let mut folder = Folder { store, path: Path::from("shard"), backups: 0, retired: Retirement::default() };
        for end in [10, 20, 30] {
            folder.back_up(Replicas::default(), end).await.unwrap();
        }
        folder
    }

    /// Returns the first index that the backup has copied.
    async fn back_up(&mut self, replicas: Replicas, end: u64) -> Result<Option<u64>, StoreError> {
        let mut found = self.store.list(&self.path).await?;
        let mut notes = Notes::of(&self.store, &self.path, &found);
        if notes.update(&replicas, &found, 10).await? {
            found = self.store.list(&self.path).await?;
        }
        self.retired = notes.last_retirement(&replicas).unwrap_or_default();
        self.backups += 1;
        let Some(Part::Missing(first, next)) = WrittenObjects::of(found, false).parts(2, end).pop() else {
            return Ok(None);
        };
        let sha256 = format!("{:064}", self.backups);
        let object =
            RecordObject { first, next, records: 1, bytes: 1, sha256, kind: ObjectKind::Shared, keeps_headers: false };
        self.store.put(&self.path.clone().join(object.to_string()), vec!["x".into()]).await?;
        Ok(Some(first))
    }
}

#[test]
fn a_shard_has_a_warning_until_its_replicas_agree_and_the_repair_is_complete() {
    let hidden = ShardFindings { hidden: [(NodeId(3), HiddenRecords::default())].into(), ..ShardFindings::default() };
    let copying = ShardFindings { pending_copies: 1, ..repaired(25, 1) };
    assert_eq!(
        [disputed(), hidden, copying, repaired(25, 1)].map(|found| Replicas::of(&found).warning),
        [
            Some(ReplicaWarning::Disagreement),
            Some(ReplicaWarning::HiddenRecords),
            Some(ReplicaWarning::PendingRepair),
            None
        ]
    );
    let later: BTreeMap<ReplicaWarning, Vec<ShardId>> = serde_json::from_str(r#"{"a_later_cause":[]}"#).unwrap();
    assert!(later.contains_key(&ReplicaWarning::Unchecked));
}

#[test]
fn only_the_silence_of_all_replicas_causes_a_warning() {
    let stream = StreamDefinition { replication: 3, ..topic(0..1).definition };
    let warning = |outdated: u64, failed: u64| {
        let mut found = agreement::Findings::default();
        found.unanswered.outdated = (0..outdated).map(NodeId).collect();
        found.unanswered.failed = (0..failed).map(|node| (NodeId(node), String::new())).collect();
        Findings(Some(found)).of(&stream, ShardId(0)).warning
    };
    assert_eq!([warning(3, 0), warning(0, 2), warning(0, 3)], [None, None, Some(ReplicaWarning::Unchecked)]);
}

#[test]
fn until_the_upgrade_is_final_the_silence_of_one_node_causes_a_warning() {
    let stream = StreamDefinition { replication: 3, ..topic(0..1).definition };
    let warning = |failed: u64| {
        let mut found = agreement::Findings { awaits_upgrade: true, ..agreement::Findings::default() };
        found.unanswered.failed = (0..failed).map(|node| (NodeId(node), String::new())).collect();
        Findings(Some(found)).of(&stream, ShardId(0)).warning
    };
    assert_eq!([0, 1].map(warning), [None, Some(ReplicaWarning::Unchecked)]);
}

#[tokio::test]
async fn each_repair_has_the_objects_from_its_first_record_on_copied_again_once() {
    let mut folder = Folder::new(Store::in_memory()).await;
    // The clock of the second repair is behind.
    for (found, first_copied) in [(repaired(25, 900), 20), (repaired(10, 800), 10)] {
        let before = folder.retired;
        assert_eq!(folder.back_up(Replicas::of(&found), 30).await.unwrap(), Some(first_copied));
        let after = folder.retired;
        assert_eq!(folder.back_up(Replicas::of(&found), 30).await.unwrap(), None);
        assert!(after.supersedes(before) && !folder.retired.supersedes(after));
    }
}

#[tokio::test]
async fn the_local_records_are_copied_again_once_after_a_disagreement_has_ended() {
    let mut folder = Folder::new(Store::in_memory()).await;
    assert_eq!(folder.back_up(Replicas::of(&disputed()), 40).await.unwrap(), Some(30));
    let unchecked = Findings::default().of(&topic(0..1).definition, ShardId(0));
    assert_eq!(folder.back_up(unchecked, 40).await.unwrap(), None, "silence is not agreement");
    assert_eq!(folder.back_up(Replicas::default(), 50).await.unwrap(), Some(10));
    assert_eq!(folder.back_up(Replicas::default(), 50).await.unwrap(), None);
    assert!(folder.retired.supersedes(Retirement::default()));
}

#[tokio::test]
async fn an_interrupted_retirement_is_repeated() {
    for changes in 0..4 {
        let store = Store::in_memory();
        let mut folder = Folder::new(store.clone()).await;
        let replicas = Replicas::of(&repaired(15, 900));
        folder.store = store.dying_after(changes);
        assert!(folder.back_up(replicas, 30).await.is_err());
        folder.store = store;
        assert_eq!(folder.back_up(replicas, 30).await.unwrap(), Some(10));
    }
}

#[tokio::test]
async fn a_repair_explains_a_different_last_batch_only_until_its_objects_are_retired() {
    let mut folder = Folder::new(Store::in_memory()).await;
    let replicas = Replicas::of(&repaired(25, 900));
    for is_explained in [true, false] {
        let found = folder.store.list(&folder.path).await.unwrap();
        assert_eq!(Notes::of(&folder.store, &folder.path, &found).explain_difference(&replicas), is_explained);
        folder.back_up(replicas, 30).await.unwrap();
    }
}
