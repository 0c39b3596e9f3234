//! The commands of a second site, with two clusters that share a folder.

use std::time::{Duration, Instant};

use serde_json::Value;

use crate::with_cluster::{Dev, text};

const PATIENCE: Duration = Duration::from_secs(120);

/// Runs a command whose arguments have no spaces, and returns its objects.
pub(crate) fn typed(dev: &Dev, line: &str) -> Vec<Value> {
    dev.ok(&line.split(' ').collect::<Vec<_>>()).lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

pub(crate) fn refused(dev: &Dev, line: &str, code: i32, why: &str) {
    let output = dev.run(&line.split(' ').collect::<Vec<_>>());
    assert!(output.status.code() == Some(code) && text(&output.stderr).contains(why), "{line}: {output:?}");
}

pub(crate) async fn until(dev: &Dev, line: &str, is_wanted: impl Fn(&Value) -> bool) {
    let began = Instant::now();
    while !is_wanted(&typed(dev, line)[0]) {
        assert!(began.elapsed() < PATIENCE, "{line}: {:?}", typed(dev, line));
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Two clusters that both reach `file:///shared`.
pub(crate) fn two_sites(dir: &std::path::Path) -> (Dev, Dev) {
    let start = |name: &str| Dev::start(1, &["--data-dir", dir.join(name).to_str().unwrap()]);
    let (a, b) = (start("a"), start("b"));
    for folder in ["shared", "a/delivered", "b/delivered"] {
        std::fs::create_dir_all(dir.join(folder)).unwrap();
    }
    for site in ["a", "b"] {
        std::os::unix::fs::symlink(dir.join("shared"), dir.join(site).join("delivered/shared")).unwrap();
    }
    (a, b)
}

/// Makes `standby` follow the scheduled backups of `source`, and waits until it has loaded one.
///
/// It begins after the first backup. A standby that finds none reports a problem, and `status` still fails for a moment
/// after the cause of a problem has gone.
pub(crate) async fn follow(source: &Dev, standby: &Dev) {
    until(source, "backup schedule describe", |schedule| schedule["last_backup"].is_string()).await;
    typed(standby, "standby follow file:///shared");
    until(standby, "standby status", |status| status["complete"] == true).await;
}

#[tokio::test]
async fn a_replaced_site_is_not_advised_to_release_its_jobs_and_is_warned_if_it_does() {
    let dir = tempfile::tempdir().unwrap();
    let (a, b) = two_sites(dir.path());
    typed(&a, "stream create orders");
    for name in ["archive", "lake"] {
        typed(&a, &format!("deliver create {name} --stream orders --to file:///{name}/"));
    }
    typed(&a, "backup schedule create file:///shared --every 1s");
    follow(&a, &b).await;
    refused(&b, "admin take-over", 2, "--yes");
    typed(&b, "standby promote --take-over");
    until(&a, "deliver describe lake", |delivery| delivery["health"]["state"] == "held").await;

    let status = a.run(&["status"]);
    let shown: Value = serde_json::from_slice(&status.stdout).unwrap();
    assert_eq!((status.status.code(), &shown["ownership"]["state"]), (Some(1), &"displaced".into()), "{shown}");
    assert!(!shown.to_string().contains("confirm-move"), "{shown}");
    refused(&a, "deliver delete archive --yes", 4, "--now");
    typed(&a, "deliver delete archive --yes --now");
    let released = a.run(&["admin", "confirm-move"]);
    assert!(released.status.success() && text(&released.stderr).contains("delivery `lake`"), "{released:?}");
}

#[tokio::test]
async fn a_site_is_followed_opened_and_completed_and_each_mistake_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let (a, b) = two_sites(dir.path());
    typed(&a, "stream create orders");
    typed(&a, "put orders early");
    typed(&a, "queue create crm --stream orders");
    refused(&a, "backup schedule describe", 3, "backup schedule create");
    refused(&a, "backup schedule create file:///shared --keep 14", 2, "needs a unit");
    refused(&a, "backup schedule create file:///shared --every 2d", 2, "1 s to 24 h");
    refused(&a, "backup schedule create s3://b --connection none", 2, "no connection `none`");
    typed(&a, "backup schedule create file:///shared --keep 2h");
    refused(&a, "backup schedule create file:///other", 4, "already");
    refused(&a, "backup schedule change --keep 1h", 2, "--yes");
    let changed = typed(&a, "backup schedule change --every 1h").remove(0);
    assert_eq!((&changed["every_seconds"], &changed["keep_seconds"]), (&3600.into(), &7200.into()));
    until(&a, "backup schedule describe", |schedule| schedule["last_backup"].is_string()).await;
    refused(&a, "standby follow file:///shared", 4, "must start without streams");

    refused(&b, "standby open", 3, "not a standby");
    typed(&b, "standby follow file:///empty");
    refused(&b, "standby open", 4, "--force");
    refused(&b, "standby stop", 2, "--yes");
    typed(&b, "standby stop --yes");
    follow(&a, &b).await;
    assert_eq!(typed(&b, "status")[0]["standby"]["state"], "following");
    refused(&b, "stream create own", 4, "standby open");
    refused(&b, "stream delete orders --yes", 4, "standby open");
    let file = dir.path().join("set-up.yaml");
    std::fs::write(&file, a.ok(&["export"])).unwrap();
    refused(&b, &format!("apply {}", file.display()), 2, "thalweg standby open");
    assert!(!b.ok(&["export"]).contains("orders"));
    std::fs::write(&file, "backup_schedule: {default: {to: 'file:///own'}}").unwrap();
    assert_eq!(typed(&b, &format!("apply {} --prune", file.display())).len(), 1);
    std::fs::write(file.with_file_name("secret"), "hush").unwrap();
    std::fs::write(&file, "access_keys: {app: {secret: {file: secret}}}").unwrap();
    assert_eq!(typed(&b, &format!("apply {}", file.display())).len(), 1);
    refused(&b, "standby follow file:///typo", 2, "has no backup");
    let remainder = format!("standby remainder --source-endpoint {}", a.endpoint());
    refused(&b, &remainder, 4, "not open");
    typed(&a, "put orders late");
    let opened = b.run(&["standby", "open"]);
    assert!(opened.status.success() && text(&opened.stderr).contains("thalweg queue resume crm"), "{opened:?}");
    assert_eq!(typed(&b, "standby open")[0]["state"], "open");
    assert_eq!(typed(&b, "standby follow file:///shared --unless-open")[0]["state"], "open");

    refused(&b, &format!("standby remainder --source-endpoint {}", b.endpoint()), 4, "standby followed cluster");
    assert_eq!(typed(&b, &remainder)[0]["records"], 1);
    let listed = b.run(&remainder.split(' ').collect::<Vec<_>>());
    assert!(text(&listed.stderr).contains("the queue `crm` may have handled some of these records"), "{listed:?}");
    assert_eq!(typed(&b, &format!("{remainder} --put"))[0]["put"], true);
    assert_eq!(typed(&b, &format!("{remainder} --put")), Vec::<Value>::new());
    assert_eq!(b.ok(&["tail", "orders", "--from", "oldest", "--no-follow", "-o", "raw"]), "early\nlate\n");
    typed(&a, "backup schedule delete");
    refused(&a, "backup schedule delete", 3, "no backup schedule");
}

#[tokio::test]
async fn a_file_has_the_schedule_of_backups_and_only_a_confirmed_prune_deletes_it() {
    let (dev, dir) = (Dev::start(1, &[]), tempfile::tempdir().unwrap());
    let file = dir.path().join("set-up.yaml");
    let apply = |text: &str| {
        std::fs::write(&file, text).unwrap();
        format!("apply {}", file.display())
    };
    let with = |settings: &str| apply(&format!("backup_schedule:\n  default: {{{settings}}}\n"));
    refused(&dev, &with("to: 'file:///backups', every: 2d"), 2, "between 1s and 24h");
    refused(&dev, &with("to: 's3://backups', connection: none"), 2, "connection `none`");
    let command = with("to: 'file:///backups/', every: 1h");
    assert_eq!([typed(&dev, &command).len(), typed(&dev, &command).len()], [1, 0]);
    until(&dev, "backup schedule describe", |schedule| schedule["last_backup"].is_string()).await;
    assert_eq!(typed(&dev, &apply(&dev.ok(&["export"]))).len(), 0);
    typed(&dev, &with("to: 'file:///backups', keep: 7d"));
    let changed = typed(&dev, "backup schedule describe").remove(0);
    assert_eq!((&changed["every_seconds"], &changed["keep_seconds"]), (&30.into(), &604_800.into()));

    refused(&dev, "backup schedule put file:///backups", 2, "--yes");
    refused(&dev, &with("to: 'file:///backups'"), 2, "--yes");
    assert_eq!(typed(&dev, "backup schedule change --keep 2d --yes")[0]["keep_seconds"], 172_800);
    let prune = apply("streams: {orders: {}}") + " --prune";
    refused(&dev, &prune, 2, "--yes");
    typed(&dev, &format!("{prune} --yes"));
    refused(&dev, "backup schedule describe", 3, "no backup schedule");
}
