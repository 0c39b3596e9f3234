//! Delivering the error output again, in a folder.

use thalweg_catalog::Catalog;
use thalweg_client::HashRange;
use thalweg_memory::{Lender, Share};

use super::*;
use crate::contents::Contents;
use crate::definition::Definition;
use crate::outside::Outside;
use crate::testing::{naming, parsed, record};

struct Lake {
    _folder: tempfile::TempDir,
    target: Target,
    memory: Borrower,
}

/// Errors share the folder of the records, as with the defaults of Amazon Data Firehose.
fn by(path: &str) -> Definition {
    Definition {
        to: "file:///orders/!{partitionKeyFromQuery:key}/".to_owned(),
        errors: "orders/!{timestamp:yyyy}/".to_owned(),
        partition_by: [("key".to_owned(), path.to_owned())].into(),
        ..Definition::default()
    }
}

impl Lake {
    fn new() -> Lake {
        let folder = tempfile::tempdir().unwrap();
        let outside = Outside { folder: Some(folder.path().to_owned()), ..Outside::default() };
        Lake {
            target: Target::of(&parsed(&by(".a")), &Catalog::default(), &outside, None).unwrap(),
            memory: Lender::new(Share::new(24 << 20)).borrower(),
            _folder: folder,
        }
    }

    async fn deliver(&self, delivery: &str, number: u64, texts: &[&str]) {
        let mut contents = Contents::new(&parsed(&by(".a")));
        contents.add(texts.iter().map(|text| record(1, 0, text)), &HashRange::FULL, None);
        let naming = Naming { delivery: delivery.to_owned(), number, ..naming(&by(".a")) };
        self.target.put(Arc::new(naming), contents, Existing::Replace).await.unwrap();
    }

    async fn call(&self, definition: &Definition, after: &str) -> Retried {
        self.retry_with(&parsed(definition)).run(after).await.unwrap()
    }

    fn retry_with<'a>(&'a self, parsed: &'a Parsed) -> Retry<'a> {
        Retry {
            owners: Owners::only("archive"),
            version: 1,
            parsed,
            function: None,
            target: &self.target,
            memory: &self.memory,
            only: None,
            standing: None,
        }
    }

    /// Reads the whole error output, as the command does. Returns how many records it had, and how many it still has.
    async fn retry(&self, path: &str) -> (u64, u64) {
        let (mut counts, mut next) = ((0, 0), Some(String::new()));
        while let Some(after) = next {
            let retried = self.call(&by(path), &after).await;
            (counts, next) = ((counts.0 + retried.records, counts.1 + retried.refused), retried.next);
        }
        counts
    }

    async fn lines(&self, folder: &str) -> Vec<String> {
        let (storage, mut lines) = (self.target.errors.as_ref().unwrap(), Vec::new());
        for name in storage.names(folder).try_collect::<Vec<_>>().await.unwrap() {
            let content = storage.get(&name).await.unwrap().unwrap();
            lines.extend(std::str::from_utf8(&content).unwrap().lines().map(str::to_owned));
        }
        lines.sort();
        lines
    }
}

#[tokio::test]
async fn records_and_the_errors_of_another_delivery_are_left_alone() {
    let lake = Lake::new();
    lake.deliver("archive", 1, &[r#"{"a":"1970"}"#, r#"{"b":"x"}"#]).await;
    lake.deliver("other", 2, &[r#"{"b":"y"}"#]).await;
    assert_eq!(lake.retry(".b").await, (1, 0));
    assert_eq!(lake.lines("orders/x").await, [r#"{"b":"x"}"#]);
    assert_eq!(lake.lines("orders/1970").await.len(), 2);
}

#[tokio::test]
async fn records_that_are_refused_again_hide_no_later_object() {
    let (lake, objects) = (Lake::new(), OBJECTS_MAX as u64 + 2);
    for number in 0..objects {
        lake.deliver("archive", number * 10, &["no JSON", r#"{"b":"x"}"#]).await;
    }
    assert_eq!(lake.retry(".b").await, (2 * objects, objects));
    assert_eq!(lake.lines("orders/x").await.len() as u64, objects);
}

#[tokio::test]
async fn a_second_retry_of_an_object_replaces_nothing_of_the_first() {
    let lake = Lake::new();
    lake.deliver("archive", 1, &[r#"{"b":"x"}"#, r#"{"c":"x"}"#]).await;
    assert_eq!([lake.retry(".b").await, lake.retry(".c").await, lake.retry(".c").await], [(2, 1), (1, 0), (0, 0)]);
    assert_eq!(lake.lines("orders").await, [r#"{"b":"x"}"#, r#"{"c":"x"}"#]);
}

#[test]
fn only_the_folders_of_errors_are_listed() {
    let first = |prefix| folders(prefix).pop_first().unwrap();
    assert_eq!(first("orders/"), "orders/decompression-failed");
    assert_eq!(first(""), "decompression-failed");
    assert_eq!(first("!{firehose:error-output-type}/!{timestamp:yyyy}/"), "decompression-failed");
    assert_eq!(first("failed/day=!{timestamp:dd}/!{firehose:error-output-type}"), "failed");
}

#[tokio::test]
async fn a_record_that_leaves_a_part_behind_loses_none_in_the_next_retry() {
    let lake = Lake::new();
    lake.deliver("archive", 1, &[r#"{"b":"x"}{"c":"x"}"#]).await;
    for path in [".b", ".c"] {
        let mut splitting = by(path);
        splitting.unpack.split = "json".parse().ok();
        lake.call(&splitting, "").await;
    }
    assert_eq!(lake.lines("orders").await, [r#"{"b":"x"}"#, r#"{"c":"x"}"#]);
}

#[tokio::test]
async fn the_verdicts_of_an_interrupted_retry_are_deleted_once_their_error_object_is_gone() {
    let lake = Lake::new();
    let parsed = parsed(&by(".a"));
    let retry = lake.retry_with(&parsed);
    let errors = lake.target.errors.as_deref().unwrap();
    errors.put(Object::plain("failed".to_owned(), "line"), Existing::Replace).await.unwrap();
    retry.mark_staged("failed", b"line", 7).await.unwrap();
    KeptVerdicts::of(&lake.target, "archive", 7).put(Verdicts::new(), Existing::Keep).await.unwrap();
    retry.delete_abandoned(errors).await.unwrap();
    assert_eq!(lake.lines("_thalweg").await.len(), 2);
    errors.delete("failed").await.unwrap();
    retry.delete_abandoned(errors).await.unwrap();
    assert!(lake.lines("_thalweg").await.is_empty());
}
