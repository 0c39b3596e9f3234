//! `thalweg quota`, and quotas in definition files, in backups and on a standby.

use serde_json::{Value, json};

use crate::standby::{follow, refused, two_sites, typed, until};
use crate::with_cluster::{Dev, text};

#[tokio::test]
async fn a_quota_is_changed_in_parts_and_a_full_one_is_named_until_space_is_freed() {
    let dev = Dev::start(1, &[]);
    refused(&dev, "quota create a", 2, "--prefix or --access-key");
    refused(&dev, "quota create a --access-key app", 2, "does not require access keys");
    refused(&dev, "quota change a --max-streams 1", 3, "no quota `a`");
    typed(&dev, "quota set a --prefix a-* --write-rate 1MiB/s --max-size 1KiB");
    refused(&dev, "quota create a --prefix a-", 4, "already exists");
    refused(&dev, "quota create b --prefix a-x", 2, "overlaps with quota `a`");
    let limits = typed(&dev, "quota change a --write-rate none --max-streams 2")[0]["limits"].take();
    assert_eq!(
        json!([limits["write_bytes_per_second"], limits["stored_bytes"], limits["streams"]]),
        json!([null, 1024, 2])
    );
    for name in ["a-x", "a-y", "b-x"] {
        typed(&dev, &format!("stream create {name} --shards 1"));
    }
    assert!(text(&dev.run(&["stream", "create", "a-z"]).stderr).contains("limits the number of streams to 2"));

    let incompressible = Vec::from_iter((1..200_u64).map(|n| n.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_string()));
    typed(&dev, &format!("put a-x {}", incompressible.concat()));
    until(&dev, "quota describe a", |quota| quota["state"] == "full").await;
    assert!(text(&dev.run(&["put", "a-y", "more"]).stderr).contains("quota `a` is full"));
    typed(&dev, "put b-x other");
    let status = dev.run(&["status"]);
    assert!(
        status.status.code() == Some(1) && text(&status.stdout).contains("quota `a` (streams a-*) is full"),
        "{status:?}"
    );
    typed(&dev, "stream delete a-x --yes");
    until(&dev, "quota describe a", |quota| quota["state"] == "ok").await;
    typed(&dev, "put a-y more");
    typed(&dev, "quota delete a");
    refused(&dev, "quota delete a", 3, "no quota `a`");
}

#[test]
fn a_file_declares_quotas_and_prunes_them_only_if_it_has_their_section() {
    let dev = Dev::start(1, &[]);
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("set-up.yaml");
    let apply = |text: &str| {
        std::fs::write(&file, text).unwrap();
        format!("apply {} --prune --yes", file.display())
    };
    refused(&dev, &apply("quotas: {a: {write_rate: 1MiB}}"), 2, "either `prefix` or `access_key`");
    refused(&dev, &apply("quotas: {a: {prefix: a-, write_rate: 10}}"), 2, "add a unit");
    typed(&dev, &apply("quotas: {a: {prefix: a-*, write_rate: 1MiB, read_rate: 3MB, max_size: 1GiB, max_streams: 0}}"));
    let exported = dev.ok(&["export"]);
    assert!(exported.contains("read_rate: 3MB") && exported.contains("max_streams: 0"), "{exported}");
    assert_eq!(typed(&dev, &apply(&exported)), Vec::<Value>::new());
    typed(&dev, &apply("streams: {a-x: {}}\nquotas: {a: {prefix: a-, max_streams: 1}}"));
    typed(&dev, &apply("streams: {a-x: {}}"));
    assert_eq!(typed(&dev, "quota ls").len(), 1);
    typed(&dev, &apply("streams: {a-x: {}}\nquotas: {}"));
    assert_eq!(typed(&dev, "quota ls").len(), 0);
}

#[test]
fn a_file_renames_divides_and_lifts_a_quota_and_an_overlap_changes_nothing() {
    let dev = Dev::start(1, &[]);
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("set-up.yaml");
    let apply = |text: &str, options: &str| {
        std::fs::write(&file, text).unwrap();
        format!("apply {} {options}", file.display())
    };
    let prune = |text: &str| apply(text, "--prune --yes");
    let names = || Value::from_iter(typed(&dev, "quota ls").iter().map(|quota| quota["quota"].clone()));
    typed(&dev, "quota create old --prefix a-");
    refused(&dev, &apply("quotas: {new: {prefix: a-}}", "--dry-run"), 2, "use --prune to replace it");
    refused(&dev, &prune("quotas: {x: {prefix: a-}, y: {prefix: a-y}}"), 2, "change one of them");
    assert_eq!(names(), json!(["old"]));

    typed(&dev, &prune("quotas: {new: {prefix: a-}}"));
    assert_eq!(names(), json!(["new"]));
    typed(&dev, &prune("quotas: {half: {prefix: a-x, max_streams: 0}, new: {prefix: a-y}}"));
    assert_eq!(names(), json!(["half", "new"]));
    let exchanged = "quotas: {half: {prefix: a-y}, new: {prefix: a-x, max_streams: 0}}";
    assert_eq!(typed(&dev, &apply(exchanged, "--yes")).len(), 2);
    // A rollback deletes no quota, and so cannot undo a renaming.
    for options in ["--no-loss", "--no-loss --prune"] {
        let shown = typed(&dev, &apply("quotas: {half: {prefix: a-x}, old: {prefix: a-y}}", options));
        assert_eq!(json!(shown).to_string().matches("would overlap with quota").count(), 2, "{shown:?}");
    }
    assert_eq!(typed(&dev, &prune(exchanged)), Vec::<Value>::new());
    typed(&dev, &prune("quotas: {}\nstreams: {a-x: {}}"));
    assert_eq!(names(), json!([]));
}

#[tokio::test]
async fn a_standby_and_a_restore_have_the_quotas_and_the_streams_that_exceed_them() {
    let dir = tempfile::tempdir().unwrap();
    let (source, standby) = two_sites(dir.path());
    typed(&source, "stream create a-x --shards 2");
    typed(&source, "quota create old --prefix a- --max-shards 1");
    typed(&source, "backup schedule create file:///shared --every 1s");
    follow(&source, &standby).await;
    assert_eq!(typed(&standby, "quota describe old")[0]["limits"]["shards"], 1);
    refused(&standby, "quota delete old", 4, "standby open");

    typed(&source, "quota delete old");
    typed(&source, "quota create new --prefix a --max-shards 1");
    until(&standby, "status", |status| status["quotas"][0]["quota"] == "new").await;
    typed(&standby, "standby promote --take-over");
    assert!(text(&standby.run(&["stream", "create", "a-y"]).stderr).contains("quota `new`"));

    let backups = dir.path().join("manual").display().to_string();
    typed(&standby, &format!("backup create {backups}"));
    let empty = Dev::start(1, &[]);
    let excess = "limits the number of shards to 1, with 2 in use";
    let restore = empty.run(&["backup", "restore", &backups]);
    assert!(restore.status.success() && text(&restore.stderr).contains(excess), "{restore:?}");
    assert!(text(&empty.run(&["status"]).stdout).contains(excess));
    let restored = typed(&empty, "quota describe new").remove(0);
    assert_eq!(json!([restored["limits"]["shards"], restored["usage"]["shards"]]), json!([1, 2]));
}

#[test]
fn concurrent_changes_of_different_limits_all_take_effect() {
    let dev = &Dev::start(1, &[]);
    typed(dev, "quota create a --prefix a-");
    for limit in 1..=5 {
        std::thread::scope(|scope| {
            for flag in ["--max-streams", "--max-shards"] {
                scope.spawn(move || {
                    assert!(dev.run(&["quota", "change", "a", flag, &limit.to_string()]).status.success())
                });
            }
        });
        let limits = typed(dev, "quota describe a")[0]["limits"].take();
        assert_eq!(json!([limits["streams"], limits["shards"]]), json!([limit, limit]));
    }
}
