//! Faults around a standby: it loses a node or has too little memory, its source is rolled back, or `standby remainder`
//! is interrupted.

use super::*;
use crate::rollback::snapshot;

#[tokio::test(flavor = "multi_thread")]
async fn the_shards_of_a_lost_node_are_loaded_again_and_never_opened_empty_by_themselves() {
    let bucket = Bucket::in_memory().await;
    let [(mut site_a, a), (mut site_b, b)] = sites(3, 3, &bucket).await;
    write(&a, &orders(), 0..30).await;
    caught_up(&b).await;
    let leader = controller(&b).await;
    let lost = NodeId(leader.0 % 3 + 1);
    site_b.node(lost).kill().unwrap();
    let remedy = format!("thalweg admin remove {lost}");
    standby_is(&b, "it names the node", |it| it.failure.as_ref().is_some_and(|failure| failure.text.contains(&remedy)))
        .await;
    has_problem(&b, "nodes or shards reject requests or do not respond").await;

    let of_a = all(&a, &orders()).await;
    site_a.kill_all().unwrap();
    bucket.set(Gate::Hangs);
    // It marks the node as dead. The removal itself waits for the shards.
    let removal = tokio::spawn({
        let b = b.clone();
        async move { b.cluster().remove(lost).await }
    });
    b.standby().begin_open(false).await.unwrap();
    standby_is(&b, "it asks for the backups", |it| {
        it.failure.as_ref().is_some_and(|failure| failure.cause == "incomplete")
    })
    .await;
    bucket.set(Gate::Open);
    let opened = open(&b, false).await;
    assert_eq!((opened.complete, &*opened.unread), (true, ""), "it has looked for a newer backup");
    assert_eq!(all(&b, &orders()).await, of_a);
    removal.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_that_is_forced_open_without_some_shards_gets_their_records_as_the_remainder() {
    let bucket = Bucket::in_memory().await;
    let [(_site_a, a), (mut site_b, b)] = sites(3, 3, &bucket).await;
    write(&a, &orders(), 0..30).await;
    caught_up(&b).await;
    let lost = NodeId(controller(&b).await.0 % 3 + 1);
    bucket.set(Gate::Hangs);
    site_b.node(lost).kill().unwrap();
    // The removal is refused until the controller has noticed that the node is gone.
    let removal = tokio::spawn({
        let b = b.clone();
        async move {
            while b.cluster().remove(lost).await.is_err() {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    });
    assert!(!open(&b, true).await.complete);
    let (of_a, kept) = (all(&a, &orders()).await, all(&b, &orders()).await);
    let lacking = check_failover(&of_a, &kept, UnixMillis(0));
    assert!((1..of_a.len()).contains(&lacking), "{lacking}");
    assert_eq!(remainder(&a, &b, &orders(), true).await, lacking as u64);
    assert_eq!(by_key(&all(&b, &orders()).await), by_key(&of_a));
    removal.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_without_room_for_a_stream_opens_only_by_force_although_its_backups_disappear() {
    let bucket = Bucket::in_memory().await;
    let (mut site_a, a) = site(1, &bucket).await;
    let (mut site_b, b) = site_with(site_options(1).set("THALWEG_MEMORY_BYTES", "256MiB"), &bucket).await;
    site_a.create_stream(&orders(), 1).await.unwrap();
    a.standby().set_schedule(location(&bucket), Some(SECOND), None).await.unwrap();
    b.standby().follow(location(&bucket), None).await.unwrap();
    caught_up(&b).await;

    // A node with 256 MiB restores at most 1,024 replicas.
    site_a.create_stream(&"wide".parse().unwrap(), 1_024).await.unwrap();
    let lacks_room = |it: &StandbyDescription| it.failure.as_ref().is_some_and(|failure| failure.cause == "incomplete");
    let loaded = standby_is(&b, "it has no room", lacks_room).await.loaded_backup;
    site_a.kill_all().unwrap();
    let backups = bucket.names("/backups/").await;
    for newer in &backups[backups.iter().rposition(|name| name.contains(&loaded)).unwrap() + 1..] {
        bucket.take(newer).await;
    }
    for gate in [Gate::Open, Gate::Hangs] {
        bucket.set(gate);
        // The command clears the reported failure, and the restart clears what the node remembers.
        b.standby().begin_open(false).await.unwrap();
        site_b.kill_all().unwrap();
        site_b.restart_all().await.unwrap();
        let judged = standby_is(&b, "it decides", |it| lacks_room(it) || it.state() == StandbyState::Open).await;
        assert_eq!(judged.state(), StandbyState::Opening);
    }
    let opened = open(&b, true).await;
    assert!(!opened.complete && opened.unread.contains("wide"), "{opened:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_remainder_is_put_once_if_its_progress_is_lost_and_the_standby_reshards() {
    let bucket = Bucket::in_memory().await;
    let [(site_a, a), (_site_b, b)] = sites(1, 2, &bucket).await;
    write(&a, &orders(), 0..5).await;
    caught_up(&b).await;
    open(&b, false).await;
    write(&a, &orders(), 5..15).await;
    let (name, before) = (orders(), b.standby().source_streams().await.unwrap());
    assert_eq!(remainder(&a, &b, &name, true).await, 10);
    let first_own = before[0].first_own_shard;
    b.streams().merge(&name, ShardId(first_own), ShardId(first_own + 1)).await.unwrap();
    a.append(&name, (15..40).map(|number| Record::new(format!("key {}", number % 7), number.to_string())).collect())
        .await
        .unwrap();
    // As after a command that has ended before it could note anything.
    Remainder::of(&a, &b, &name, &before).await.unwrap().put(&Progress::default()).await.unwrap();
    assert_eq!(by_key(&all(&b, &name).await), by_key(&all(&a, &name).await));

    let new: StreamName = "new".parse().unwrap();
    site_a.create_stream(&new, 2).await.unwrap();
    write(&a, &new, 0..40).await;
    assert_eq!([remainder(&a, &b, &new, true).await, remainder(&a, &b, &new, true).await], [40, 0]);
    assert_eq!(by_key(&all(&b, &new).await), by_key(&all(&a, &new).await));
}

#[tokio::test(flavor = "multi_thread")]
async fn after_the_source_was_set_back_its_backups_have_its_new_records_and_the_standby_keeps_the_lost_ones() {
    let bucket = Bucket::in_memory().await;
    let [(mut site_a, a), (_site_b, b)] = sites(1, 1, &bucket).await;
    write(&a, &orders(), 0..2).await;
    let roll_back = snapshot(&mut site_a).await;
    write(&a, &orders(), 2..5).await;
    caught_up(&b).await;
    let before = all(&a, &orders()).await;

    bucket.set(Gate::Closed);
    roll_back(&mut site_a).await;
    write(&a, &orders(), 10..20).await;
    bucket.set(Gate::Open);
    has_problem(&a, "its disks were rolled back").await;
    a.ownership().take_over().await.unwrap();
    has_problem(&b, "rolled back").await;
    let (store, progress, now) = (bucket.store(), Progress::default(), SystemClock.now());
    let has_all = async || a.standby().schedule().await.ok()?.filter(|schedule| schedule.last_backup_ms > now.0);
    eventually("a scheduled backup has the new records", PATIENCE, has_all).await.unwrap();
    let backup = thalweg_backup::create(&a, &store, &[], SystemClock.now(), &progress).await.unwrap().backup;
    let scheduled = thalweg_backup::manifest::list(&store).await.unwrap().backups;
    let scheduled = scheduled.into_iter().rfind(|backup| backup.schedule_secs.is_some()).unwrap();
    a.standby().delete_schedule().await.unwrap();
    for (name, backup) in [("by-hand", backup), ("scheduled", scheduled)] {
        let name = name.parse().unwrap();
        crate::backup::restore(&a, &store, &backup, &name).await;
        assert_eq!(all(&a, &name).await, all(&a, &orders()).await);
    }
    assert!(open(&b, false).await.unread.contains("rolled back"));
    assert_eq!(all(&b, &orders()).await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_that_gets_the_id_of_one_before_a_set_back_has_only_its_own_records_in_backups() {
    let bucket = Bucket::in_memory().await;
    let ((mut site_a, a), store) = (site(1, &bucket).await, bucket.store());
    let roll_back = snapshot(&mut site_a).await;
    let mut lives = Vec::new();
    for numbers in [0..5, 10..18] {
        roll_back(&mut site_a).await;
        let id = site_a.create_stream(&orders(), 1).await.unwrap().id;
        write(&a, &orders(), numbers).await;
        let created = thalweg_backup::create(&a, &store, &[], SystemClock.now(), &Progress::default()).await.unwrap();
        lives.push((id, created.backup, all(&a, &orders()).await));
    }
    assert_eq!(lives[0].0, lives[1].0);
    for (name, (_, backup, records)) in ["first", "second"].into_iter().zip(lives) {
        let name = name.parse().unwrap();
        crate::backup::restore(&a, &store, &backup, &name).await;
        assert_eq!(all(&a, &name).await, records);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_records_of_a_recreated_stream_are_not_appended_to_the_copy_of_the_old_one() {
    let bucket = Bucket::in_memory().await;
    let ([(site_a, a), (site_b, b)], name) = (sites(1, 1, &bucket).await, orders());
    write(&a, &name, 0..3).await;
    caught_up(&b).await;
    open(&b, false).await;
    a.streams().delete(&name).await.unwrap();
    eventually("the name is free", PATIENCE, async || site_a.create_stream(&name, 1).await.ok()).await.unwrap();
    let a = site_a.client().with_request_timeout(PATIENCE);
    write(&a, &name, 10..15).await;

    let known = b.standby().source_streams().await.unwrap();
    let refused = Remainder::of(&a, &b, &name, &known).await.unwrap().put(&Progress::default()).await.unwrap_err();
    assert!(refused.to_string().contains("deleted and recreated"), "{refused}");
    assert_eq!((remainder(&a, &b, &name, false).await, all(&b, &name).await.len()), (5, 3));

    b.streams().delete(&name).await.unwrap();
    let is_deleted = async || b.streams().list().await.ok()?.is_empty().then_some(());
    eventually("the old stream is deleted", PATIENCE, is_deleted).await.unwrap();
    let b = site_b.client().with_request_timeout(PATIENCE);
    assert_eq!([remainder(&a, &b, &name, true).await, remainder(&a, &b, &name, true).await], [5, 0]);
    assert_eq!(by_key(&all(&b, &name).await), by_key(&all(&a, &name).await));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_archived_object_holds_up_only_its_own_stream() {
    let objects = crate::backup_s3::Bucket::with_full_pages();
    let bucket = Bucket::serving(&objects).await;
    let ((site_a, a), (_site_b, b)) = tokio::join!(site(1, &bucket), site(1, &bucket));
    let (store, progress) = (bucket.store(), Progress::default());
    site_a.create_stream(&orders(), 1).await.unwrap();
    write(&a, &orders(), 0..3).await;
    thalweg_backup::create(&a, &store, &[], SystemClock.now(), &progress).await.unwrap();
    let (of_orders, _) = objects.sizes("site/records/").pop_first().unwrap();
    // A standby loads eight streams at a time, so the last of these starts only after `orders` has failed.
    let intact: Vec<StreamName> = (0..8).map(|number| format!("intact-{number}").parse().unwrap()).collect();
    for name in &intact {
        site_a.create_stream(name, 1).await.unwrap();
        write(&a, name, 0..1).await;
    }
    thalweg_backup::create(&a, &store, &[], SystemClock.now(), &progress).await.unwrap();
    objects.archive(of_orders);

    b.standby().follow(location(&bucket), None).await.unwrap();
    standby_is(&b, "only `orders` is stale", |standby| {
        standby.stale.as_ref().is_some_and(|stale| stale.count == 1 && stale.oldest[0].name == "orders")
    })
    .await;
    has_problem(&b, "thalweg backup verify").await;
    assert!(!open(&b, true).await.complete);
    for name in &intact {
        assert_eq!(all(&b, name).await, all(&a, name).await);
    }
}
