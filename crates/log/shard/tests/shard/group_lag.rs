//! What consumer groups have left to do in a shard.

use thalweg_shard::CursorStart;
use thalweg_types::UnixMillis;

use crate::support::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_is_far_behind_knows_about_how_many_bytes_are_left() {
    let cluster = Cluster::start(1).await;
    cluster.apply(&[spec(1, &[1])]);
    let shard = cluster.leader(1).await;
    let large = "x".repeat(100_000);
    let left = async |since| shard.waiting("billing", 1, CursorStart { since, after: None }, START).await.unwrap();
    assert_eq!(left(None).await.bytes, 0);
    for (written_before, written) in [(0, 40), (40, 50), (50, 70)] {
        for _ in written_before..written {
            append(&shard, &[&large]).await;
        }
        let waiting = left(None).await;
        let expected = written * 100_000;
        assert!(waiting.bytes.abs_diff(expected) < expected / 10, "{waiting:?}, written: {expected}");
        assert!(waiting.oldest.is_some());
    }
    let later = UnixMillis(START.0 + DAY_MS);
    assert_eq!(left(Some(later)).await, Default::default(), "the group begins at newer records");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_has_handled_nothing_has_lost_what_expired_since_it_began() {
    let cluster = Cluster::start(1).await;
    cluster.apply(&[spec(1, &[1])]);
    let shard = cluster.leader(1).await;
    append(&shard, &["a"]).await;
    let left = async |since, begun| {
        let waiting = shard.waiting("billing", 1, CursorStart { since, after: None }, begun).await.unwrap();
        (waiting.oldest.is_some(), waiting.has_lost)
    };
    assert_eq!(left(None, START).await, (true, false));
    cluster.clock.advance_ms(DAY_MS + 1);
    let later = UnixMillis(START.0 + DAY_MS + 1);
    let trimmed = async {
        while !all_payloads(&shard).await.is_empty() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(PATIENCE, trimmed).await.expect("the record expires in time");
    assert_eq!(left(None, START).await, (false, true));
    assert_eq!(left(Some(START), START).await, (false, true));
    assert_eq!(left(None, later).await, (false, false), "the record had expired before the group was created");
    assert_eq!(left(Some(later), START).await, (false, false), "the group begins at newer records");
    append(&shard, &["b"]).await;
    assert_eq!(left(None, START).await, (true, true), "until the group has handled a newer record");
}
