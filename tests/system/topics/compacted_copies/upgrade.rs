//! The programs below feature level 5 would drop the base of a compacted topic, so they can neither save nor restore it.

use thalweg_backup::{Location, S3Access};
use thalweg_catalog::FeatureLevel;
use tokio::process::Command;

use super::*;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the program of an earlier release: tests/system/upgrades runs it"]
async fn an_earlier_program_backs_up_and_restores_a_compacted_topic_only_if_it_knows_compaction() {
    let (old, old_level) = crate::upgrade::old_release();
    let knows_compaction = old_level >= FeatureLevel::OWNERSHIP;
    let bucket = Bucket::in_memory().await;
    let mut source = Source::start(&bucket, "0").await;
    source.compact("second", 0).await;
    let folder = tempfile::tempdir().unwrap();
    let place = folder.path().to_str().unwrap();
    let store = place.parse::<Location>().unwrap().open(&S3Access::default()).unwrap();
    thalweg_backup::create(&source.site.client, &store, &[], SystemClock.now(), &Progress::default()).await.unwrap();

    let endpoint = source.site.cluster.endpoints().join(",");
    let attempts = [
        (&["create", place][..], "upgrade the client"),
        (&["create", place, "--without-majority"][..], "upgrade the client"),
        (&["restore", place, "--stream", "orders", "--as", "copy"][..], "has format 5"),
    ];
    for (arguments, reason) in attempts {
        let mut command = Command::new(&old);
        let ended =
            command.env_clear().arg("backup").args(arguments).args(["--endpoint", &endpoint]).output().await.unwrap();
        let errors = String::from_utf8_lossy(&ended.stderr);
        // The first release has no backups, and the second one needs a majority.
        let reasons = [reason, "unrecognized subcommand 'backup'", "unexpected argument '--without-majority'"];
        let has_reason = reasons.iter().any(|reason| errors.contains(reason));
        assert_eq!(ended.status.success(), knows_compaction, "{arguments:?}: {errors}");
        assert!(knows_compaction || has_reason, "{arguments:?}: {errors}");
    }
    assert_eq!(thalweg_backup::list(&store).await.unwrap().backups.len(), if knows_compaction { 3 } else { 1 });
    assert_eq!(source.site.client.streams().list().await.unwrap().len(), if knows_compaction { 2 } else { 1 });
}
