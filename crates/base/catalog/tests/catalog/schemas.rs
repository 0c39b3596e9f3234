//! Schemas are kept by name, within bounds, and reach the nodes as changes.

use proptest::prelude::*;
use thalweg_catalog::{Applied, Catalog, CatalogOperation, FeatureLevel, Outcome, Refusal, TableSchema};

use crate::support::{START, ask, cluster};

fn upgraded() -> Catalog {
    let mut catalog = serde_json::from_slice::<serde_json::Value>(&cluster(&["a"]).encode()).unwrap();
    catalog["catalog"]["feature_level"] = serde_json::to_value(FeatureLevel::JOBS).unwrap();
    Catalog::decode(catalog.to_string().as_bytes()).unwrap()
}

fn put(catalog: &mut Catalog, name: &str, columns: &str) -> Outcome {
    let schema = TableSchema { name: name.to_owned(), columns: columns.to_owned(), changed_at: START };
    ask(catalog, CatalogOperation::PutSchema { schema: Box::new(schema) }, START)
}

#[test]
fn names_sizes_and_the_number_of_schemas_are_bounded() {
    let mut catalog = upgraded();
    for name in ["orders", "shop/", "a/b/c", "Shop/orders"] {
        assert!(matches!(put(&mut catalog, name, "a int"), Err(Refusal::SchemaName { .. })), "{name}");
    }
    assert!(matches!(put(&mut catalog, "a/b", &"a".repeat(7_000)), Err(Refusal::SchemaBytes { .. })));
    for number in 0..200 {
        assert_eq!(put(&mut catalog, &format!("a/{number}"), "a int"), Ok(Applied::Changed));
    }
    assert_eq!(put(&mut catalog, "a/b", "a int"), Err(Refusal::SchemaLimit));
    assert_eq!(put(&mut catalog, "a/0", "a int"), Ok(Applied::Unchanged));
    assert_eq!(put(&mut catalog, "a/0", "b int"), Ok(Applied::Changed));
}

proptest! {
    #[test]
    fn changes_bring_schemas_to_other_nodes(steps in prop::collection::vec(("a/[xy]", prop::option::of("[ab] int")), 1..8)) {
        let mut catalog = upgraded();
        for (name, columns) in steps {
            let before = catalog.clone();
            match &columns {
                Some(columns) => put(&mut catalog, &name, columns),
                None => ask(&mut catalog, CatalogOperation::DeleteSchema { name: name.clone() }, START),
            }
            .unwrap();
            prop_assert_eq!(catalog.schema(&name).map(|schema| schema.columns.clone()), columns);
            prop_assert_eq!(&before.with(catalog.changes_since(&before)).unwrap(), &catalog);
            prop_assert_eq!(catalog.check(), Ok(()));
        }
    }
}
