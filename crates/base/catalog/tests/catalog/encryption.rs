//! Which key a stream writes with, when a line of the key file becomes current, and how long a key is needed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proptest::prelude::*;
use thalweg_catalog::EncryptionMode::{All, Marked, Off};
use thalweg_catalog::{
    Catalog, CatalogOperation, Command, Edit, EncryptionChange, EncryptionMode, EncryptionState, FeatureLevel,
    KeyEpochs, KeyLines, KmsKey, NewStream, NodeKeyFiles, NodeKeys, Observations, Observed, Outcome, Refusal, Rules,
    StreamDefinition, StreamPatch, StreamStatus, desired_changes, desired_replicas,
};
use thalweg_types::{KeyFingerprint, KeyName, KeyVersion, NodeId, ShardId};

use crate::support::*;

fn key(name: &str, byte: u8) -> KeyVersion {
    KeyVersion::file(name.parse().unwrap(), KeyFingerprint([byte; 8]))
}

/// Three nodes with their key files.
struct Site {
    catalog: Catalog,
    connected: BTreeSet<NodeId>,
    files: NodeKeyFiles,
}

impl Site {
    fn empty(lines: &[(&str, u8)]) -> Site {
        let mut catalog = cluster(&["a", "b", "c"]);
        catalog.apply(&Command::RaiseFeatureLevel { to: FeatureLevel::CURRENT }).unwrap();
        let mut site = Site { catalog, connected: ids(&[1, 2, 3]).into_iter().collect(), files: NodeKeyFiles::new() };
        site.write(lines);
        site
    }

    /// With the stream `s`, which has two shards.
    fn new(lines: &[(&str, u8)], mode: EncryptionMode) -> Site {
        let mut site = Site::empty(lines);
        site.set_mode(mode).unwrap();
        create_stream(&mut site.catalog, NewStream::named(name("s"), 2), START);
        site
    }

    fn keys(&self) -> NodeKeys<'_> {
        NodeKeys { catalog: &self.catalog, connected: &self.connected, files: &self.files }
    }

    /// Also checks that the revision reaches other nodes intact, and that their replicas learn of it.
    fn ask(&mut self, operation: CatalogOperation) -> Outcome {
        let before = self.catalog.clone();
        let command = operation.command(&before, START, 7)?;
        self.keys().check_command(&command)?;
        let outcome = self.catalog.apply(&command);
        let after = &self.catalog;
        after.check().unwrap();
        assert_eq!(before.revision() == after.revision(), before == *after);
        assert_eq!(before.with(after.changes_since(&before)).as_ref(), Ok(after));
        assert_eq!(Catalog::decode(&after.encode()).unwrap(), *after);
        assert_eq!(after.bytes(), after.encode().len() as u64);
        let known = desired_replicas(&before, NodeId(1));
        let changes = desired_changes(&before, after, NodeId(1));
        for spec in desired_replicas(after, NodeId(1)) {
            assert!(known.contains(&spec) || changes[&spec.group].as_ref() == Some(&spec));
        }
        outcome
    }

    fn change(&mut self, change: EncryptionChange) -> Outcome {
        self.ask(CatalogOperation::ChangeEncryption(change))
    }

    fn set_mode(&mut self, mode: EncryptionMode) -> Outcome {
        self.keys().check_mode(mode)?;
        self.change(EncryptionChange::SetMode(mode))
    }

    fn mark(&mut self, mark: Option<&str>) -> Outcome {
        let encryption_key = mark.map_or(Edit::Clear, |mark| Edit::Set(mark.to_owned()));
        let patch = Box::new(StreamPatch { encryption_key, ..StreamPatch::default() });
        self.ask(CatalogOperation::UpdateStream { stream: name("s"), patch, rules: Rules::Free })
    }

    fn write(&mut self, lines: &[(&str, u8)]) {
        self.write_on(&[1, 2, 3], lines);
    }

    fn write_on(&mut self, nodes: &[u64], lines: &[(&str, u8)]) {
        let mut file = KeyLines::new();
        for (name, byte) in lines {
            file.entry(name.parse().unwrap()).or_default().push(KeyFingerprint([*byte; 8]));
        }
        self.files.extend(ids(nodes).into_iter().map(|node| (node, Arc::new(file.clone()))));
        // The first change may move the last stream away from a missing `default`, which the second can then replace.
        for _ in 0..2 {
            let Some(change) = self.keys().next_change() else { return };
            self.change(change).unwrap();
        }
        assert_eq!(self.keys().next_change(), None);
    }

    /// The first shards of `s` report their fenced and oldest epochs.
    fn report(&mut self, epochs: &[(u64, u64)]) {
        let mut observed = Observations::new();
        for (shard, &(fenced, oldest)) in stream(&self.catalog).shards.iter().zip(epochs) {
            observed.insert(shard.group, Observed { key_epochs: KeyEpochs { fenced, oldest }, ..Observed::default() });
        }
        if let Some(change) = self.catalog.encryption_step(stream(&self.catalog), &observed) {
            self.change(change).unwrap();
        }
        assert_eq!(self.catalog.encryption_step(stream(&self.catalog), &observed), None);
    }

    fn restore(&mut self, from: &Site) {
        let definition = StreamDefinition::decode(&StreamDefinition::of(stream(&from.catalog)).encode()).unwrap();
        self.ask(CatalogOperation::RestoreStream { definition: Box::new(definition), source: "b".to_owned() }).unwrap();
        assert_eq!(self.needed(), from.needed());
        let id = stream(&self.catalog).id;
        self.ask(CatalogOperation::EndLoading { stream: name("s"), id, offset_gap: None }).unwrap();
        self.catalog.apply(&Command::ShardsOpened { stream: name("s"), id }).unwrap();
        assert_eq!(stream(&self.catalog).status, StreamStatus::Active);
    }

    fn key(&self) -> Option<KeyVersion> {
        stream(&self.catalog).encryption.key.clone()
    }

    fn needed(&self) -> Vec<KeyVersion> {
        self.catalog.needed_keys().into_keys().collect()
    }

    fn notices(&self) -> String {
        self.keys().status(true, |_| true).notices.concat()
    }
}

#[track_caller]
fn assert_refused(outcome: Outcome, words: &str) {
    let message = outcome.unwrap_err().to_string();
    assert!(message.contains(words), "{message}");
}

#[test]
fn a_catalog_without_keys_has_no_new_fields_even_for_a_marked_stream() {
    let mut site = Site::new(&[], Off);
    site.mark(Some("alias/orders")).unwrap();
    let marked = stream(&site.catalog);
    assert_eq!((marked.encryption_state(), marked.status), (EncryptionState::MarkedOnly, StreamStatus::Active));
    let changes = site.catalog.changes_since(&Catalog::new());
    for encoded in [site.catalog.encode(), changes.encode(), StreamDefinition::of(marked).encode()] {
        assert!(!String::from_utf8(encoded).unwrap().replace("\"encryption_key\"", "").contains("encryption"));
    }
}

#[test]
fn keys_and_encrypted_backups_need_level_5() {
    let mut site = Site::new(&[("default", 1)], All);
    let definition = Box::new(StreamDefinition::of(stream(&site.catalog)));
    assert!(definition.needs_level_5_reader());
    let restore = Command::RestoreStream { definition, source: String::new(), placement: Vec::new() };
    for command in [restore, Command::ChangeEncryption(EncryptionChange::SetMode(Off))] {
        assert_eq!(command.feature_level(), FeatureLevel::OWNERSHIP);
    }
    site.catalog = cluster(&["a", "b", "c"]);
    assert_eq!(site.keys().next_change(), None);
}

#[test]
fn enabling_needs_equal_files_and_a_key_for_every_stream() {
    let mut site = Site::new(&[], Off);
    assert_refused(site.set_mode(Marked), "no encryption keys");
    site.write(&[("orders", 2)]);
    site.write_on(&[3], &[("orders", 1), ("orders", 2)]);
    assert_refused(site.set_mode(Marked), "differ between node 1 and node 3");
    site.write(&[("orders", 2)]);
    assert_refused(site.set_mode(All), "a key named `default`");
    site.mark(Some("other")).unwrap();
    assert_refused(site.set_mode(Marked), "stream `s` (marked with `other`)");
    site.mark(Some("orders")).unwrap();
    site.set_mode(Marked).unwrap();
    assert!(matches!(site.mark(Some("other")), Err(Refusal::EncryptionKeyUnknown { .. })));
    site.connected.remove(&NodeId(2));
    assert_refused(site.set_mode(Marked), "no contact with node 2");
}

#[test]
fn aliases_and_arns_select_the_key_of_their_name() {
    let mut site = Site::new(&[("default", 1), ("orders", 2), ("alias/exact", 3), ("exact", 4)], Marked);
    for (mark, expected) in [
        ("orders", key("orders", 2)),
        ("alias/aws/kinesis", key("default", 1)),
        ("alias/orders", key("orders", 2)),
        ("exact", key("exact", 4)),
        ("arn:aws:kms:eu-west-1:123456789012:alias/exact", key("alias/exact", 3)),
        ("arn:aws:kms:eu-west-1:123456789012:key/orders", key("orders", 2)),
        ("not a name", key("default", 1)),
    ] {
        site.mark(Some(mark)).unwrap();
        assert_eq!(site.key(), Some(expected), "{mark}");
    }
}

#[test]
fn a_stream_does_not_get_the_default_key_in_place_of_its_own() {
    let mut site = Site::new(&[("default", 1)], Marked);
    site.write_on(&[1], &[("default", 1), ("orders", 2)]);
    assert_refused(site.mark(Some("alias/orders")), "differ between");
    site.mark(Some("later")).unwrap();
    site.write(&[("default", 1), ("orders", 2), ("later", 3)]);
    assert_eq!(site.key(), Some(key("later", 3)));
    site.write(&[("default", 1)]);
    assert_refused(site.mark(Some("orders")), "missing on all nodes");
    assert_eq!(site.key(), Some(key("later", 3)));
    site.ask(CatalogOperation::DeleteStream { stream: name("s"), with_consumers: false }).unwrap();
    assert!(site.needed().is_empty());
}

#[test]
fn a_stream_is_updating_until_all_shards_and_opening_children_have_the_fence() {
    let mut site = Site::new(&[("default", 1)], Off);
    let split = plan(&site.catalog, split(0), START);
    site.catalog.apply(&split).unwrap();
    site.set_mode(All).unwrap();
    site.report(&[(1, 0), (1, 0), (1, 1)]);
    assert_eq!(stream(&site.catalog).encryption_state(), EncryptionState::Starting);
    finish_reshards(&mut site.catalog, START);
    assert_eq!(stream(&site.catalog).status, StreamStatus::Updating);
    site.report(&[(0, 0), (1, 1), (1, 1), (1, 1)]);
    assert_eq!(stream(&site.catalog).status, StreamStatus::Active);
    assert!(stream(&site.catalog).encryption_summary().has_plain_records, "the closed parent has them");
    site.catalog
        .apply(&Command::ExpireShards { stream: name("s"), shards: vec![ShardId(0)], now: at_hour(30) })
        .unwrap();
    site.report(&[(1, 1); 3]);
    assert!(!stream(&site.catalog).encryption_summary().has_plain_records);
}

#[test]
fn a_wrong_or_older_file_is_used_only_on_request() {
    for (line, notice) in [(1, "is older than"), (9, "has replaced the line of")] {
        let mut site = Site::new(&[("default", 1), ("default", 2)], All);
        site.write(&[("default", line)]);
        assert_eq!(site.key(), Some(key("default", 2)));
        assert!(site.notices().contains(notice));
        let rotation = site.keys().rotation(&KeyName::default()).unwrap();
        site.change(EncryptionChange::Rotate(vec![rotation])).unwrap();
        assert_eq!(site.key(), Some(key("default", line)));
        assert_eq!(stream(&site.catalog).status, StreamStatus::Active);
    }
}

#[test]
fn a_stream_with_too_many_keys_rotates_again_when_records_expire() {
    let mut source = Site::new(&[("default", 1), ("other", 2)], All);
    source.mark(Some("other")).unwrap();
    let mut definition = StreamDefinition::of(stream(&source.catalog));
    definition.encryption.retired = vec![definition.encryption.retired[0].clone(); 512];
    let mut site = Site::empty(&[("other", 2), ("other", 3)]);
    let id = definition.id;
    site.ask(CatalogOperation::RestoreStream { definition: Box::new(definition), source: "b".to_owned() }).unwrap();
    site.ask(CatalogOperation::EndLoading { stream: name("s"), id, offset_gap: None }).unwrap();
    assert_eq!(site.key(), Some(key("other", 2)));
    assert!(site.notices().contains("maximum of 512"));
    site.report(&[(2, 2); 4]);
    assert_eq!(site.needed(), [key("other", 2), key("other", 3)]);
}

#[test]
fn the_epoch_overtakes_one_that_only_a_shard_remembers() {
    let mut site = Site::new(&[("default", 1)], All);
    site.report(&[(1, 1), (5, 1)]);
    assert_eq!(stream(&site.catalog).encryption.epoch, 6);
}

#[test]
fn a_restored_stream_keeps_its_keys_in_a_cluster_that_lacks_them() {
    let mut source = Site::new(&[("orders", 1)], Marked);
    let mut strict = Site::empty(&[("default", 7)]);
    strict.set_mode(All).unwrap();
    strict.restore(&source);
    assert_eq!(strict.key(), Some(key("default", 7)), "a plain stream follows the mode");

    source.mark(Some("orders")).unwrap();
    source.write(&[("orders", 1), ("orders", 2)]);
    for mode in [Off, Marked, All] {
        let mut site = Site::empty(&[("default", 7)]);
        site.set_mode(mode).unwrap();
        site.restore(&source);
        site.mark(Some("alias/orders")).unwrap();
        assert_eq!((site.key(), site.needed()), (source.key(), source.needed()));
        site.write(&[("orders", 1), ("orders", 2), ("orders", 3)]);
        assert_eq!(site.key(), Some(key("orders", 3)));
    }
}

#[test]
fn a_kms_key_and_its_connection_stay_while_records_need_them() {
    let mut site = Site::new(&[], Off);
    let vault: KeyName = "vault".parse().unwrap();
    let kms = KmsKey { connection: "aws".to_owned(), key_id: "1234-abcd".to_owned() };
    let put = EncryptionChange::PutKmsKey { name: vault.clone(), key: kms };
    assert!(matches!(site.change(put.clone()), Err(Refusal::PlaceUnknown { .. })));
    let place = serde_json::from_str(r#"{"name":"aws","changed_at":1}"#).unwrap();
    site.catalog.apply(&Command::PutPlace { place }).unwrap();
    site.change(put).unwrap();
    site.set_mode(Marked).unwrap();
    site.mark(Some("arn:aws:kms:eu-west-1:123456789012:key/1234-abcd")).unwrap();
    assert_eq!(site.key(), Some(KeyVersion::kms(vault.clone())));
    assert!(site.keys().status(false, |_| false).keys.is_empty());
    assert_eq!(site.keys().status(false, |_| true).keys[0].kms, None);

    site.mark(None).unwrap();
    let delete = Command::DeletePlace { name: "aws".to_owned() };
    assert_refused(site.catalog.apply(&delete), "encryption key `vault`");
    assert_refused(site.change(EncryptionChange::RemoveKey(vault.clone())), "stream `s`");
    site.report(&[(2, 2); 2]);
    site.change(EncryptionChange::RemoveKey(vault)).unwrap();
    site.catalog.apply(&delete).unwrap();
}

#[derive(Clone, Debug)]
enum Action {
    SetMode(EncryptionMode),
    Mark(Option<&'static str>),
    WriteFile(Vec<u64>, Vec<(&'static str, u8)>),
    /// A shard logs the current epoch.
    Fence(usize),
    /// A shard deletes the batches of its oldest epoch.
    Expire(usize),
}

fn action() -> impl Strategy<Value = Action> {
    use prop::sample::select;
    let lines = prop::collection::vec((select(vec!["default", "own"]), 0..5_u8), 0..8);
    prop_oneof![
        select(vec![Off, Marked, All]).prop_map(Action::SetMode),
        select(vec![None, Some("own"), Some("alias/own"), Some("unknown")]).prop_map(Action::Mark),
        (select(vec![vec![1, 2, 3], vec![1, 2, 3], vec![2]]), lines)
            .prop_map(|(on, lines)| Action::WriteFile(on, lines)),
        (0..2_usize).prop_map(Action::Fence),
        (0..2_usize).prop_map(Action::Expire),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn no_history_drops_a_needed_key_or_falls_back(actions in prop::collection::vec(action(), 1..60)) {
        let mut site = Site::new(&[("default", 0)], Off);
        let mut shards = [(0, 0); 2];
        let mut key_of_epoch = BTreeMap::from([(0, None)]);
        let mut once_current = BTreeSet::from_iter(site.catalog.encryption_keys());
        for action in actions {
            let before = site.key();
            let were_current = Vec::from_iter(site.catalog.encryption_keys());
            match &action {
                Action::SetMode(mode) => drop(site.set_mode(*mode)),
                Action::Mark(mark) => drop(site.mark(*mark)),
                Action::WriteFile(nodes, lines) => site.write_on(nodes, lines),
                Action::Fence(nth) => shards[*nth].0 = stream(&site.catalog).encryption.epoch,
                Action::Expire(nth) => shards[*nth].1 = u64::min(shards[*nth].0, shards[*nth].1 + 1),
            }
            site.report(&shards);
            let now = stream(&site.catalog);
            prop_assert_eq!(key_of_epoch.entry(now.encryption.epoch).or_insert(site.key()).clone(), site.key());

            let retained = key_of_epoch.range(u64::min(shards[0].1, shards[1].1)..).filter_map(|(_, key)| key.clone());
            prop_assert_eq!(BTreeSet::from_iter(site.needed()), BTreeSet::from_iter(retained));
            if now.encryption_state() == EncryptionState::Encrypted {
                prop_assert!(key_of_epoch.range(u64::min(shards[0].0, shards[1].0)..).all(|(_, key)| key.is_some()));
            }
            if site.catalog.encryption_mode() == All || before.is_some() && !matches!(action, Action::Mark(None)) {
                prop_assert!(site.key().is_some());
            }
            if before.is_some_and(|key| key.name.as_str() == "own") && !matches!(action, Action::Mark(_)) {
                prop_assert_eq!(site.key().unwrap().name.to_string(), "own");
            }
            for key in site.catalog.encryption_keys().filter(|key| !were_current.contains(key)) {
                prop_assert!(site.files.values().all(|file| file[&key.name].last().copied() == key.fingerprint));
                prop_assert!(once_current.insert(key));
            }
        }
    }
}
