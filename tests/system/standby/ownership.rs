//! Of a cluster and its copies, only the owner runs jobs and writes backups, and `status` names every dispute.

use thalweg_backup::{BackupError, Created};
use thalweg_client::Options;
use thalweg_client::ownership::OwnershipState;
use thalweg_client::triggers::TriggerSettings;
use thalweg_test_cluster::TestNode;
use tokio::net::TcpListener;
use tokio::time::timeout;

use super::schedule::next_backup;
use super::*;

/// A job that is not held makes its first call much sooner.
const QUIET: Duration = Duration::from_secs(3);

async fn state_is(client: &Client, state: OwnershipState) {
    let is_so = async || client.ownership().describe().await.ok()?.filter(|found| found.state() == state);
    eventually(&format!("the ownership is {state:?}"), PATIENCE, is_so).await.unwrap();
}

async fn has_no_problem(client: &Client) {
    let is_well = async || client.cluster().describe().await.ok()?.problems().is_empty().then_some(());
    eventually("the cluster has no problem", PATIENCE, is_well).await.unwrap();
}

fn client_of(nodes: &[TestNode]) -> Client {
    Client::connect(Options::new(nodes.iter().map(TestNode::public_address))).unwrap().with_request_timeout(PATIENCE)
}

async fn back_up_without_majority(client: &Client, to: &Bucket) -> Result<Created, BackupError> {
    thalweg_backup::create_without_majority(client, &to.store(), &[], SystemClock.now(), &Progress::default()).await
}

/// The receiver of a trigger. It never answers, so the trigger always has a record to send.
struct Webhook(TcpListener);

impl Webhook {
    async fn of(client: &Client) -> Webhook {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let calls =
            TriggerSettings { function: format!("http://{}", listener.local_addr().unwrap()), ..Default::default() };
        client.triggers().create("mail", &orders(), calls, "", GroupStart::TrimHorizon).await.unwrap();
        write(client, &orders(), 0..3).await;
        let webhook = Webhook(listener);
        webhook.is_called().await;
        webhook
    }

    async fn is_called(&self) {
        timeout(PATIENCE, self.0.accept()).await.expect("the trigger calls").unwrap();
    }

    /// Forgets the calls of processes that have ended.
    async fn forget_calls(&self) {
        while timeout(Duration::from_millis(100), self.0.accept()).await.is_ok() {}
    }

    async fn is_not_called(&self) {
        assert!(timeout(QUIET, self.0.accept()).await.is_err(), "a cluster that is not the owner has called");
    }
}

async fn stream_names(client: &Client) -> Vec<String> {
    client.streams().list().await.unwrap().into_iter().map(|stream| stream.name.to_string()).collect()
}

/// Starts a copy of a source that is down, deletes the stream in it, and confirms the move.
async fn copy_without_orders(site_a: &TestCluster) -> (Vec<TestNode>, Client) {
    let mut copies = site_a.copies().unwrap();
    copies[0].restart().await.unwrap();
    let copy = client_of(&copies);
    copy.streams().delete(&orders()).await.unwrap();
    assert!(copy.cluster().confirm_move().await.unwrap());
    (copies, copy)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_whose_move_is_confirmed_leaves_the_backups_to_the_running_original() {
    let bucket = Bucket::in_memory().await;
    let [(mut site_a, a), (_site_b, b)] = sites(1, 1, &bucket).await;
    write(&a, &orders(), 0..5).await;
    caught_up(&b).await;
    site_a.kill_all().unwrap();
    let mut copies = site_a.copies().unwrap();
    // A copy that reaches its original at the start exits.
    copies[0].restart().await.unwrap();
    site_a.restart_all().await.unwrap();
    let copy = client_of(&copies);
    let copied = copy.standby().schedule().await.unwrap().unwrap().last_backup;
    let back_up = async |to: &Bucket| {
        thalweg_backup::create(&copy, &to.store(), &[], SystemClock.now(), &Progress::default()).await
    };
    has_problem(&copy, "confirm-move").await;
    assert!(matches!(back_up(&bucket).await, Err(BackupError::NotOwner)));
    back_up(&Bucket::in_memory().await).await.unwrap();
    assert!(matches!(back_up_without_majority(&copy, &bucket).await, Err(BackupError::NotOwner)));
    back_up_without_majority(&copy, &Bucket::in_memory().await).await.unwrap();
    copy.streams().delete(&orders()).await.unwrap();
    assert!(copy.cluster().confirm_move().await.unwrap());

    state_is(&copy, OwnershipState::Displaced).await;
    assert!(matches!(back_up(&bucket).await, Err(BackupError::NotOwner)));
    has_problem(&copy, "thalweg admin take-over").await;
    assert!(!copy.ownership().describe().await.unwrap().unwrap().jobs_held, "the confirmation has released them");
    write(&a, &orders(), 5..10).await;
    caught_up(&b).await;
    has_no_problem(&a).await;
    has_no_problem(&b).await;
    assert_eq!(copy.standby().schedule().await.unwrap().unwrap().last_backup, copied);
    assert_eq!(bucket.names("/objection").await, [""; 0]);
    open(&b, false).await;
    assert_eq!(all(&b, &orders()).await, all(&a, &orders()).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_keeps_a_stream_that_a_second_writer_lacks_and_the_original_can_take_its_place_back() {
    let bucket = Bucket::in_memory().await;
    let [(mut site_a, a), (_site_b, b)] = sites(1, 1, &bucket).await;
    write(&a, &orders(), 0..5).await;
    caught_up(&b).await;
    site_a.kill_all().unwrap();
    // Nothing tells this copy from a cluster that has moved, so it becomes the owner.
    let (mut copies, copy) = copy_without_orders(&site_a).await;
    next_backup(&copy).await;
    has_problem(&b, "a second cluster writes the backups").await;
    let why = b.standby().describe().await.unwrap().unwrap().failure.unwrap().text;
    assert!(why.contains("lacks the stream orders"), "{why}");
    assert_eq!(stream_names(&b).await, ["orders"]);

    site_a.restart_all().await.unwrap();
    state_is(&a, OwnershipState::Displaced).await;
    state_is(&copy, OwnershipState::Contested).await;
    copies[0].kill().unwrap();
    assert_ne!(a.ownership().take_over().await.unwrap().changes, [""; 0]);
    state_is(&a, OwnershipState::Owner).await;
    write(&a, &orders(), 5..10).await;
    caught_up(&b).await;
    has_no_problem(&a).await;
    open(&b, false).await;
    assert_eq!(all(&b, &orders()).await, all(&a, &orders()).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_follows_a_source_that_has_moved() {
    let bucket = Bucket::in_memory().await;
    let [(mut site_a, a), (_site_b, b)] = sites(1, 1, &bucket).await;
    write(&a, &orders(), 0..5).await;
    caught_up(&b).await;
    site_a.kill_all().unwrap();
    let mut moved = site_a.copies().unwrap();
    moved[0].restart().await.unwrap();
    let a = client_of(&moved);
    state_is(&a, OwnershipState::Held).await;
    assert!(a.cluster().confirm_move().await.unwrap());
    state_is(&a, OwnershipState::Owner).await;
    write(&a, &orders(), 5..10).await;
    caught_up(&b).await;
    has_no_problem(&b).await;
    open(&b, false).await;
    assert_eq!(all(&b, &orders()).await, all(&a, &orders()).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_keeps_one_of_three_addresses_is_held() {
    let bucket = Bucket::in_memory().await;
    let (mut site_a, a) = site(3, &bucket).await;
    site_a.create_stream(&orders(), 1).await.unwrap();
    let webhook = Webhook::of(&a).await;
    site_a.kill_all().unwrap();
    webhook.forget_calls().await;
    let mut copies = site_a.copies_keeping(&[NodeId(1)]).unwrap();
    copies.iter_mut().for_each(|copy| copy.start().unwrap());
    for copy in &mut copies {
        copy.wait_ready().await.unwrap();
    }
    let copy = client_of(&copies);
    write(&copy, &orders(), 3..6).await;
    state_is(&copy, OwnershipState::Held).await;
    webhook.is_not_called().await;
    assert!(copy.cluster().confirm_move().await.unwrap());
    webhook.is_called().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_with_the_same_addresses_finds_a_newer_token_before_it_runs_a_job() {
    let bucket = Bucket::in_memory().await;
    let (mut site_a, a) = site(1, &bucket).await;
    site_a.create_stream(&orders(), 1).await.unwrap();
    let webhook = Webhook::of(&a).await;
    a.standby().set_schedule(location(&bucket), Some(SECOND), None).await.unwrap();
    next_backup(&a).await;
    let snapshot = site_a.node(NodeId(1)).scratch_path("snapshot");
    site_a.kill_all().unwrap();
    site_a.node(NodeId(1)).copy_data_to(&snapshot).unwrap();
    site_a.restart_all().await.unwrap();
    next_backup(&a).await;
    site_a.kill_all().unwrap();
    webhook.forget_calls().await;

    let backups = bucket.names("/backups/").await;
    site_a.node(NodeId(1)).restore_data_from(&snapshot).unwrap();
    site_a.restart_all().await.unwrap();
    let a = site_a.client().with_request_timeout(PATIENCE);
    state_is(&a, OwnershipState::Displaced).await;
    has_problem(&a, "thalweg admin rolled-back").await;
    webhook.is_not_called().await;
    assert!(a.cluster().confirm_move().await.unwrap());
    webhook.is_called().await;
    assert_eq!(bucket.names("/backups/").await, backups, "a confirmation takes no location");
    a.ownership().take_over().await.unwrap();
    next_backup(&a).await;
    has_no_problem(&a).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_standby_reports_a_running_source_and_only_a_takeover_affects_the_source() {
    let bucket = Bucket::in_memory().await;
    let [(mut site_a, a), (_site_b, b)] = sites(1, 1, &bucket).await;
    let webhook = Webhook::of(&a).await;
    caught_up(&b).await;
    open(&b, false).await;
    has_problem(&b, "both sites can accept writes").await;
    next_backup(&a).await;
    state_is(&a, OwnershipState::Owner).await;

    site_a.kill_all().unwrap();
    state_is(&b, OwnershipState::Owner).await;
    b.ownership().take_over().await.unwrap();
    webhook.forget_calls().await;
    site_a.restart_all().await.unwrap();
    has_problem(&a, "has taken over from this cluster").await;
    let problems = a.cluster().describe().await.unwrap().problems();
    assert!(!problems.concat().contains("confirm-move"), "that would start the jobs at both sites: {problems:?}");
    state_is(&b, OwnershipState::Contested).await;
    webhook.is_not_called().await;

    a.ownership().take_over().await.unwrap();
    webhook.is_called().await;
    state_is(&a, OwnershipState::Owner).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_standby_follows_the_cluster_that_is_still_writing() {
    let bucket = Bucket::in_memory().await;
    let ((mut old, a), (new, again), (_site_b, b)) = tokio::join!(site(1, &bucket), site(1, &bucket), site(1, &bucket));
    for (cluster, client) in [(&old, &a), (&new, &again)] {
        cluster.create_stream(&orders(), 1).await.unwrap();
        client.standby().set_schedule(location(&bucket), Some(SECOND), None).await.unwrap();
        next_backup(client).await;
    }
    old.kill_all().unwrap();
    let follows = async || b.standby().follow(location(&bucket), None).await.ok();
    let standby = eventually("only one cluster is writing", PATIENCE, follows).await.unwrap();
    assert_eq!(standby.source_cluster, again.cluster().describe().await.unwrap().cluster_id);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_definitions_of_production_make_no_backups_in_a_test_cluster() {
    let bucket = Bucket::in_memory().await;
    let ((_site_a, a), (_test, test)) = tokio::join!(site(1, &bucket), site(1, &bucket));
    let hourly = Some(Duration::from_secs(3_600));
    a.standby().set_schedule(location(&bucket), hourly, None).await.unwrap();
    let is_made = async |client: &Client| client.standby().schedule().await.ok()?.filter(|it| it.last_backup_ms > 0);
    eventually("production has a backup", PATIENCE, async || is_made(&a).await).await.unwrap();
    let written = bucket.names("/backups/").await;

    for _ in 0..2 {
        let schedule = test.standby().set_schedule_unless_in_use(location(&bucket), Some(SECOND), None).await.unwrap();
        assert!(schedule.suspended.contains(&a.cluster().describe().await.unwrap().cluster_id), "{schedule:?}");
    }
    has_problem(&test, "was writing to the same location").await;
    let is_late = async || test.standby().schedule().await.ok()?.filter(|schedule| schedule.age_ms > 3_000);
    eventually("several backups would have been due", PATIENCE, is_late).await.unwrap();
    assert_eq!(bucket.names("/backups/").await, written);

    test.ownership().take_over().await.unwrap();
    next_backup(&test).await;
    has_no_problem(&a).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_node_of_the_owner_may_back_up_to_the_location_of_its_schedule() {
    let bucket = Bucket::in_memory().await;
    let (mut cluster, client) = site(3, &bucket).await;
    cluster.create_stream(&orders(), 1).await.unwrap();
    client.standby().set_schedule(location(&bucket), Some(SECOND), None).await.unwrap();
    eventually("the location has a token", PATIENCE, async || bucket.names("owners/token").await.pop()).await.unwrap();
    write(&client, &orders(), 0..3).await;
    let last = cluster.leader_of(&client, &orders(), ShardId(0)).await.unwrap();
    for lost in (1..=3).map(NodeId).filter(|node| *node != last) {
        cluster.node(lost).kill().unwrap();
    }
    let survivor = client_of(std::slice::from_ref(cluster.node(last)));
    assert_eq!(back_up_without_majority(&survivor, &bucket).await.unwrap().backup.streams[0].records, 3);
}
