//! A job is not resumed while the catalog shows that it cannot work.

use serde_json::{Value, json};
use thalweg_catalog::{Catalog, Command, Demands, FeatureLevel, Function, Job, JobKind, JobResource, Secret};

use crate::history_ids::at_level;
use crate::support::*;

fn job(kind: JobKind, definition: &Value) -> Job {
    let job = json!({"kind": kind, "version": 1, "definition": definition.to_string(), "changed_at": START, "is_paused": true});
    serde_json::from_value(job).unwrap()
}

fn obstacle(catalog: &Catalog, job: &Job) -> String {
    catalog.obstacle_to_resuming("mail", job).unwrap_or_default()
}

#[test]
fn a_webhook_needs_its_secret_and_a_job_needs_its_connections_and_its_function() {
    let catalog = &cluster(&["a"]);
    let webhook = job(JobKind::Trigger, &json!({"protocol": "webhook", "url": "http://host/"}));
    assert!(obstacle(catalog, &webhook).contains("thalweg trigger change mail --secret-file"));
    assert_eq!(obstacle(catalog, &Job { secret: Some(Secret::new("whsec_")), ..webhook }), "");
    for (kind, definition, said) in [
        (JobKind::Trigger, json!({"protocol": "function", "url": "http://host/"}), ""),
        (JobKind::Trigger, json!({"protocol": "function", "function": "resize"}), "function `resize` does not exist"),
        (JobKind::Deliver, json!({"to": "s3://lake/", "place": "", "function": ""}), ""),
        (JobKind::Deliver, json!({"to": "s3://lake/", "place": "minio"}), "connection `minio` does not exist"),
        (JobKind::Deliver, json!({"to": "http://host/", "errors_place": "minio"}), "connection `minio` does not exist"),
    ] {
        let found = obstacle(catalog, &job(kind, &definition));
        assert!(found.contains(said) && found.is_empty() == said.is_empty(), "{definition}: {found}");
    }
}

#[test]
fn a_restored_function_needs_a_new_secret_if_the_cluster_requires_access_keys() {
    let catalog = &mut at_level(cluster(&["a"]), FeatureLevel::OWNERSHIP);
    let function = json!({"name": "resize", "concurrency": 1, "timeout_ms": 1_000, "changed_at": START});
    let function: Function = serde_json::from_value(function).unwrap();
    let saved = JobResource::Function { function: function.clone(), had_secret: true };
    let restore = saved.clone().restored_in(catalog).unwrap();
    ask(catalog, restore, START).unwrap();
    let trigger = job(JobKind::Trigger, &json!({"protocol": "function", "function": "resize"}));
    assert_eq!(obstacle(catalog, &trigger), "");

    let demands: Demands = serde_json::from_value(json!({"access_key": [1]})).unwrap();
    catalog.apply(&Command::SetDemands { demands }).unwrap();
    catalog
        .apply(&Command::PutFunction { function: Box::new(Function { timeout_ms: 2_000, ..function.clone() }) })
        .unwrap();
    assert!(obstacle(catalog, &trigger).contains("thalweg function change resize --new-secret"));
    catalog
        .apply(&Command::PutFunction { function: Box::new(Function { secret: Some(Secret::new("s")), ..function }) })
        .unwrap();
    assert_eq!(obstacle(catalog, &trigger), "");

    let older = at_level(cluster(&["a"]), FeatureLevel::MANAGED_JOBS);
    let restore = saved.restored_in(&older).unwrap().command(&older, START, 1).unwrap();
    assert_eq!(restore.feature_level(), FeatureLevel::JOBS, "a cluster in the middle of an upgrade restores it too");
}

#[test]
fn a_second_restore_remembers_that_a_function_lacks_its_secret() {
    let function = json!({"name": "f", "timeout_ms": 1_000, "concurrency": 1, "changed_at": 0});
    let function = serde_json::from_value(function).unwrap();
    let mut saved = JobResource::Function { function, had_secret: true };
    for _ in 0..2 {
        let level = FeatureLevel::OWNERSHIP;
        let mut catalog = at_level(cluster(&["a"]), level);
        let restore = saved.restored_in(&catalog).unwrap();
        ask(&mut catalog, restore, START).unwrap();
        saved = catalog.job_resources().remove(0);
        assert!(saved.lacks_secret());
    }
}
