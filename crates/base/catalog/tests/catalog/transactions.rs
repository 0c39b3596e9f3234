//! Changes that depend on a version, and changes in several steps.

use thalweg_catalog::{Applied, CatalogOperation, FeatureLevel, Refusal, RetentionChange, TableSchema};

use crate::support::*;

#[test]
fn a_change_from_an_outdated_version_is_refused_but_a_repetition_succeeds() {
    let mut catalog = cluster(&["a"]);
    let mut put = |columns: &str, version, level, hour| {
        let schema = Box::new(TableSchema { name: "a/b".to_owned(), columns: columns.to_owned(), changed_at: START });
        let operation = CatalogOperation::PutSchema { schema }.expecting(Some(version), FeatureLevel(level));
        ask(&mut catalog, operation, at_hour(hour))
    };
    assert_eq!(put("a int", 0, 6, 1), Ok(Applied::Changed));
    assert_eq!(put("a int", 0, 6, 2), Ok(Applied::Unchanged));
    assert_eq!(put("b int", 0, 6, 3), Err(Refusal::ChangedMeanwhile));
    assert_eq!(put("b int", at_hour(1).0, 6, 4), Ok(Applied::Changed));
    assert_eq!(put("c int", at_hour(1).0, 6, 5), Err(Refusal::ChangedMeanwhile));
    assert_eq!(put("c int", at_hour(1).0, 5, 6), Ok(Applied::Changed));
}

#[test]
fn a_refused_step_undoes_the_steps_before_it() {
    let mut catalog = cluster_with_stream(1);
    let before = catalog.clone();
    let retain = |hours| CatalogOperation::SetRetention { stream: name("s"), hours, change: RetentionChange::Set };
    let both = |second, level| CatalogOperation::together(vec![retain(48), retain(second)], FeatureLevel(level));
    assert!(ask(&mut catalog, both(1, 6).remove(0), START).is_err());
    assert_eq!(catalog, before);
    ask(&mut catalog, both(72, 6).remove(0), START).unwrap();
    assert_eq!((stream(&catalog).retention_hours, catalog.revision()), (72, before.revision() + 1));
    assert_eq!(both(72, 5).len(), 2);
}
