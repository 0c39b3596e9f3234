//! Connects the controller and the shard host: images go down to the host, observations go up to the
//! controller. The code decides nothing.

pub(crate) mod follower_states;

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use thalweg_catalog::{Catalog, NodeState, ReplicaReport, ReplicaReports, changed, desired_changes, desired_replicas};
use thalweg_controller::{ClusterImage, UsageReports};
use thalweg_marks::Point;
use thalweg_proto::peer::{DiskUsage, ReplicaUsage};
use thalweg_raft::{AgreedClock, RaftGroups};
use thalweg_shard::{Replica, Scan, ShardHost};
use thalweg_types::{GroupId, NodeId};
use tokio::sync::watch;
use tokio::time::Instant;

use follower_states::FollowerStates;

/// How often the distance of replicas from their leaders is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The same interval while some replicas catch up.
const CATCH_UP_CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The pause after a check of all replicas is this many times as long as the check.
const CHECK_REST: u32 = 100;
/// The longest such pause: on a busy machine, a check of a few replicas may take long too.
const CHECK_REST_MAX: Duration = Duration::from_secs(2);

/// The least pause after a check of all replicas that took `check`. After a start with thousands of replicas, the
/// checks go on until the last of them has a leader. Without a pause that grows with the check, they would take a
/// greater share of the machine, the more replicas there are.
pub(crate) fn rest_after(check: Duration) -> Duration {
    (CHECK_REST * check).min(CHECK_REST_MAX)
}

/// Whenever the catalog changes, passes the feature level and the replicas to run to the host. Once a catalog is
/// `confirmed`, which the image is never older than, the host may remove replicas that are not listed. A node that is removed
/// or excluded gets no updates: it is about to end, and its data may be the last copy.
pub(crate) async fn follow_image(
    node: NodeId,
    mut image: watch::Receiver<Arc<ClusterImage>>,
    confirmed: impl Future<Output = Arc<Catalog>>,
    host: ShardHost,
    clock: AgreedClock,
) {
    let newest = image.clone();
    host.keep_released_while(move |group| newest.borrow().may_need_recovery(group));
    let (mut followed, mut is_confirmed): (Option<Arc<Catalog>>, bool) = (None, false);
    let mut confirmed = pin!(confirmed);
    loop {
        Point::CatalogReceived.pause().await;
        let now = image.borrow_and_update().catalog.clone();
        let is_news = followed.as_ref().is_none_or(|followed| followed.revision() != now.revision());
        let is_member = now.node(node).is_some_and(|me| !me.is_gone());
        if is_news && is_member {
            clock.set_members(members(&now, node));
            host.set_feature_level(now.feature_level());
            host.set_catalog(now.clone());
            match &followed {
                Some(before) => host.apply_changes(desired_changes(before, &now, node)),
                None => host.apply_specs(desired_replicas(&now, node)),
            }
            if is_confirmed && followed.as_ref().is_none_or(|before| !before.set_aside().eq(now.set_aside())) {
                host.remove_unlisted(now.next_group());
            }
            followed = Some(now);
        }
        tokio::select! {
            changed = image.changed() => if changed.is_err() { return },
            _ = &mut confirmed, if !is_confirmed => (followed, is_confirmed) = (None, true),
        }
    }
}

/// The nodes whose clocks count. Dead nodes do not: they report no time, and may never be removed.
fn members(catalog: &Catalog, me: NodeId) -> BTreeSet<NodeId> {
    let living = catalog.nodes().filter(|node| !matches!(node.state, NodeState::Dead { .. } | NodeState::Removed));
    living.map(|node| node.id).chain([me]).collect()
}

/// Reports what the host observes, and which replicas follow their leaders. After a change only the changed
/// replicas are checked. A [`Scan`] checks the others, because no channel reports how far each is.
pub(crate) async fn report(
    host: ShardHost,
    groups: RaftGroups,
    mut following: FollowerStates,
    reports: watch::Sender<Arc<ReplicaReports>>,
) {
    let (mut seen, mut check_at, mut rest_until) = (Arc::<ReplicaReports>::default(), Instant::now(), Instant::now());
    let mut observations = host.observe();
    let mut scan = Scan::default();
    loop {
        let (observed, now) = (observations.borrow_and_update().clone(), Instant::now());
        let mut due: BTreeSet<GroupId> = changed(&seen, &observed).map(|(group, _, _)| *group).collect();
        let is_full_check = now >= check_at;
        if is_full_check {
            due.extend(scan.next_pass(&host).iter().map(|replica| replica.spec().group));
            check_at = now + CHECK_INTERVAL;
        }
        let mut told = ReplicaReports::clone(&reports.borrow());
        let mut news = false;
        for group in due {
            let Some(replica) = observed.get(&group) else {
                following.forget(group);
                news |= told.remove(&group).is_some();
                continue;
            };
            let was_close = following.is_close(group);
            match groups.get(group) {
                Some(running) => following.check(&groups, &running, now),
                None => following.forget(group),
            }
            if !following.is_close(group) {
                scan.repeat(group);
                // The cause may be a disk or a link, which affects idle replicas too.
                if was_close {
                    scan.repeat_all();
                }
            }
            let behind = following.is_behind(group);
            if behind {
                check_at = check_at.min(now + CATCH_UP_CHECK_INTERVAL);
            }
            let report = ReplicaReport { behind, ..replica.clone() };
            if told.get(&group) != Some(&report) {
                told.insert(group, report);
                news = true;
            }
        }
        if news {
            reports.send_replace(Arc::new(told));
        }
        seen = observed;
        // While a thousand replicas catch up, a check of all of them takes longer than the interval.
        if is_full_check {
            rest_until = Instant::now() + rest_after(now.elapsed());
        }
        check_at = check_at.max(rest_until);
        tokio::select! {
            changed = observations.changed() => if changed.is_err() { return },
            () = tokio::time::sleep_until(check_at) => {}
        }
    }
}

/// Measures the disk and the replicas, by which the controller places shards and follows the progress of moves.
pub(crate) async fn report_usage(host: ShardHost, groups: RaftGroups, reports: UsageReports) {
    let measure = |replica: Arc<Replica>| {
        let group = replica.spec().group;
        let applied = *groups.get(group)?.applied().borrow();
        Some((group, ReplicaUsage { group: group.0, bytes: replica.size().bytes, applied }))
    };
    let mut scan = Scan::default();
    let mut measured = BTreeMap::new();
    let mut seen = Arc::<ReplicaReports>::default();
    loop {
        let began = Instant::now();
        let observed = host.observe().borrow().clone();
        for (group, _, _) in changed(&seen, &observed) {
            measured.remove(group);
            scan.repeat(*group);
        }
        seen = observed;
        measured.extend(scan.next_pass(&host).into_iter().filter_map(measure).filter(|it| seen.contains_key(&it.0)));
        let replicas = Vec::from_iter(measured.values().copied());
        let stats = groups.node_log().stats();
        let disk = DiskUsage {
            total_bytes: stats.disk_bytes,
            room_bytes: stats.room_bytes(),
            segment_bytes: stats.segment_bytes,
            store_bytes: stats.store_bytes,
            replica_bytes: replicas.iter().map(|replica| replica.bytes).sum(),
        };
        reports.set((disk.total_bytes > 0).then_some(disk), &replicas);
        tokio::time::sleep(CHECK_INTERVAL + rest_after(began.elapsed())).await;
    }
}
