//! Monitors that exchange their conditions, as the nodes of a cluster do.

use proptest::prelude::*;
use thalweg_types::GroupId;

use super::Fitness::*;
use super::*;

struct Cluster {
    monitors: Vec<Monitor>,
    conditions: Vec<Arc<Condition>>,
    now: Instant,
}

impl Cluster {
    fn of(nodes: u64) -> Cluster {
        let monitors = Vec::from_iter((0..nodes).map(|id| Monitor::new(NodeId(id))));
        let mut cluster = Cluster { conditions: vec![Arc::default(); monitors.len()], monitors, now: Instant::now() };
        cluster.run(20, |_, _, _| ());
        cluster
    }

    /// Returns the fitness of each node afterwards. `fault` changes a node's healthy sample, given the elapsed time.
    fn run(&mut self, seconds: u64, fault: impl Fn(u64, &mut Sample, Duration)) -> Vec<Fitness> {
        let began = self.now;
        while self.now < began + Duration::from_secs(seconds) {
            self.now += SAMPLE_INTERVAL;
            for (id, monitor) in (0..).zip(&mut self.monitors) {
                let link = |condition: &Arc<_>| PeerLink {
                    round_trip: ms(1),
                    age: ms(1),
                    condition: Some(Arc::clone(condition)),
                    ..PeerLink::default()
                };
                let peers = (0..).map(NodeId).zip(self.conditions.iter().map(link)).filter(|(peer, _)| peer.0 != id);
                let mut sample = Sample { peers: peers.collect(), ..Sample::default() };
                sample.pace.slowest = Some(ms(3));
                fault(id, &mut sample, self.now - began);
                self.conditions[id as usize] = Arc::new(monitor.assess(&sample, self.now));
            }
        }
        self.conditions.iter().map(|condition| condition.fitness()).collect()
    }
}

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Calls from the first node of each pair to the second one fail.
fn cut(calls: &[(u64, u64)]) -> impl Fn(u64, &mut Sample, Duration) {
    |id, sample, _| sample.peers.retain(|peer, _| !calls.contains(&(id, peer.0)))
}

fn hang(nodes: &[u64]) -> impl Fn(u64, &mut Sample, Duration) {
    |id, sample, waiting| {
        if nodes.contains(&id) {
            sample.pace = WritePace { slowest: None, waiting };
        }
    }
}

#[test]
fn a_disk_that_hangs_is_stalled_unless_all_hang() {
    assert_eq!(Cluster::of(3).run(3, hang(&[0])), [Fit; 3]);
    assert_eq!(Cluster::of(3).run(4, hang(&[0])), [DiskStalled, Fit, Fit]);
    assert_eq!(Cluster::of(3).run(60, hang(&[0, 1, 2])), [Fit; 3]);
    assert_eq!(Cluster::of(1).run(60, hang(&[0])), [Fit]);
}

#[test]
fn only_the_node_with_the_slow_disk_or_the_long_distance_is_slow() {
    let slow_disk = |id, sample: &mut Sample, _| sample.pace.slowest = Some(ms(if id == 0 { 200 } else { 3 }));
    assert_eq!(Cluster::of(3).run(6, slow_disk), [Slow, Fit, Fit]);
    let distant = |id, sample: &mut Sample, _| {
        let far = sample.peers.iter_mut().filter(|(peer, _)| id == 0 || peer.0 == 0);
        far.for_each(|(_, link)| link.round_trip = ms(200));
    };
    assert_eq!(Cluster::of(3).run(6, distant), [Slow, Fit, Fit]);
}

#[test]
fn a_disk_whose_writes_vary_is_slow_if_most_are_slow_and_none_is_quick() {
    for (period, quick_ms, expected) in [(6, 60, Slow), (2, 60, Fit), (6, 10, Fit)] {
        let varying = |id, sample: &mut Sample, elapsed: Duration| {
            let is_quick = (elapsed.as_millis() / SAMPLE_INTERVAL.as_millis()).is_multiple_of(period);
            let write_ms = if is_quick { quick_ms } else { 200 };
            sample.pace.slowest = Some(ms(if id == 0 { write_ms } else { 3 }));
        };
        assert_eq!(Cluster::of(3).run(4, varying), [Fit; 3]);
        assert_eq!(Cluster::of(3).run(6, varying), [expected, Fit, Fit], "one in {period} takes {quick_ms} ms");
    }
}

#[test]
fn a_spike_does_not_make_a_somewhat_slower_disk_slow() {
    let lasting = |id, sample: &mut Sample, elapsed| {
        let is_spike = (ms(10_000)..ms(13_000)).contains(&elapsed);
        sample.pace.slowest = Some(ms([if is_spike { 200 } else { 30 }, 3, 3][id as usize]));
    };
    assert_eq!(Cluster::of(3).run(20, lasting), [Fit; 3]);
    let single = |id, sample: &mut Sample, elapsed| {
        if id == 0 {
            sample.pace.slowest =
                (elapsed == ms(16_000)).then_some(ms(120)).or((elapsed < ms(9_000)).then_some(ms(30)));
        }
    };
    assert_eq!(Cluster::of(3).run(20, single), [Fit; 3]);
}

#[test]
fn reports_from_before_a_common_delay_make_no_node_distant() {
    let mut cluster = Cluster::of(3);
    let before = cluster.conditions.clone();
    let busy = |_, sample: &mut Sample, age| {
        for (peer, link) in &mut sample.peers {
            *link = PeerLink {
                round_trip: ms(900),
                age,
                condition: Some(before[peer.0 as usize].clone()),
                ..PeerLink::default()
            };
        }
    };
    assert_eq!(cluster.run(8, busy), [Fit; 3]);
}

#[test]
fn a_disk_is_slow_despite_spikes_on_its_peers_unless_they_are_as_bad() {
    for (spike_ms, expected) in [(120, Slow), (300, Fit)] {
        let spikes = |id, sample: &mut Sample, elapsed: Duration| {
            let of_peer = if elapsed.subsec_millis() == 0 { spike_ms } else { 3 };
            sample.pace.slowest = Some(ms(if id == 0 { 200 } else { of_peer }));
        };
        assert_eq!(Cluster::of(3).run(10, spikes), [expected, Fit, Fit]);
    }
}

#[test]
fn one_slow_write_on_an_idle_disk_is_not_a_fault() {
    let once = |id, sample: &mut Sample, elapsed| {
        if id == 0 {
            sample.pace.slowest = (elapsed == ms(20_000)).then_some(ms(900));
        }
    };
    assert_eq!(Cluster::of(3).run(34, once), [Fit; 3]);
}

#[test]
fn both_ends_of_a_broken_link_are_unfit_even_if_one_direction_works() {
    for calls in [&[(0, 1), (1, 0)][..], &[(0, 1)]] {
        assert_eq!(Cluster::of(3).run(4, cut(calls)), [PartlyUnreachable, PartlyUnreachable, Fit]);
        let mut five = Cluster::of(5);
        assert_eq!(five.run(4, cut(calls)), [PartlyUnreachable, PartlyUnreachable, Fit, Fit, Fit]);
        assert_eq!(five.monitors[0].findings.broken_links, [NodeId(1)].into());
    }
}

#[test]
fn a_node_without_a_majority_does_not_make_its_peers_unfit() {
    assert_eq!(Cluster::of(3).run(10, cut(&[(1, 0), (2, 0)]))[1..], [Fit; 2]);
    let mut cluster = Cluster::of(3);
    assert_eq!(cluster.run(10, cut(&[(0, 1), (0, 2)]))[1..], [Fit; 2]);
    assert_eq!(cluster.monitors[1].findings.one_way_peers, [NodeId(0)].into());
    let all_but_one = [(0, 1), (1, 0), (0, 2), (2, 0), (0, 3), (3, 0)];
    assert_eq!(Cluster::of(5).run(10, cut(&all_but_one)), [PartlyUnreachable, Fit, Fit, Fit, Fit]);
}

#[test]
fn a_node_learns_from_its_peers_that_its_port_for_clients_is_closed() {
    let closed = |id, sample: &mut Sample, _| sample.declared.closed_ports.extend((id == 1).then_some(NodeId(0)));
    assert_eq!(Cluster::of(3).run(1, closed), [PartlyUnreachable, Fit, Fit]);
}

#[test]
fn each_relapse_doubles_the_recovery_until_the_node_has_been_fit_for_long() {
    let mut cluster = Cluster::of(3);
    for (recovery, fit_for) in [(15, 1), (30, 1), (60, 601), (15, 1)] {
        assert_eq!(cluster.run(1, |id, sample, _| sample.is_full = id == 0)[0], DiskFull);
        assert_eq!(cluster.run(recovery - 1, |_, _, _| ())[0], Recovering);
        assert_eq!(cluster.run(fit_for, |_, _, _| ())[0], Fit);
    }
}

/// Node `n` is in zone `n % 3`.
fn zones_apart(id: u64, sample: &mut Sample, _: Duration) {
    sample.peers.retain(|peer, _| id % 3 + peer.0 % 3 != 1);
}

#[test]
fn only_the_zone_that_reaches_both_others_stays_fit() {
    for nodes in 3..=9 {
        let expected = Vec::from_iter((0..nodes).map(|id| if id % 3 == 2 { Fit } else { PartlyUnreachable }));
        assert_eq!(Cluster::of(nodes).run(4, zones_apart), expected);
    }
}

#[test]
fn reads_that_fail_or_hang_are_a_fault_unless_those_of_all_nodes_hang() {
    let failing = |id, sample: &mut Sample, _| sample.reads.failed = (id == 0).then_some((GroupId(1), 7));
    assert_eq!(Cluster::of(3).run(1, failing), [Fit; 3]);
    let mut cluster = Cluster::of(3);
    assert_eq!(cluster.run(12, failing), [OldRecordsUnreadable, Fit, Fit]);
    assert_eq!(cluster.conditions[0].disk_failed_ms, Some(10_000));
    let hanging =
        |nodes| move |id, sample: &mut Sample, waiting| sample.reads.waiting = waiting * u32::from(id < nodes);
    assert_eq!(Cluster::of(3).run(4, hanging(1)), [OldRecordsUnreadable, Fit, Fit]);
    assert_eq!(Cluster::of(3).run(60, hanging(3)), [Fit; 3]);
}

/// The wait for a commit on each node; `None` on a node that leads no busy shard.
fn committing(delays_ms: [Option<u64>; 3]) -> impl Fn(u64, &mut Sample, Duration) {
    move |id, sample, _| sample.commit_delay = delays_ms[id as usize].map(ms)
}

#[test]
fn a_node_whose_shards_commit_slowly_is_slow_until_it_can_follow() {
    let mut cluster = Cluster::of(3);
    assert_eq!(cluster.run(6, committing([Some(3_000), Some(0), Some(0)])), [Slow, Fit, Fit]);
    let lagging = |_, sample: &mut Sample, _| sample.peers.iter_mut().for_each(|(peer, link)| link.lags = peer.0 == 0);
    assert_eq!(cluster.run(600, lagging), [Slow, Fit, Fit]);
    assert_eq!(cluster.run(16, |_, _, _| ()), [Fit; 3]);
}

#[test]
fn commits_are_slow_although_some_are_a_little_quicker() {
    // Every third second, the commits of node 0 take `quick_ms`.
    let varying = |quick_ms| {
        move |id, sample: &mut Sample, elapsed: Duration| {
            let own_ms = if elapsed.as_secs() % 3 == 2 { quick_ms } else { 1_500 };
            committing([Some(own_ms), Some(0), Some(0)])(id, sample, elapsed);
        }
    };
    assert_eq!(Cluster::of(3).run(6, varying(200)), [Slow, Fit, Fit]);
    assert_eq!(Cluster::of(3).run(60, varying(50)), [Fit; 3]);
    assert_eq!(Cluster::of(3).run(60, committing([Some(700), Some(0), Some(0)])), [Fit; 3]);
}

#[test]
fn the_quick_commits_during_a_handover_do_not_clear_the_fault() {
    let mut cluster = Cluster::of(3);
    cluster.run(6, committing([Some(1_500), Some(0), Some(0)]));
    assert_eq!(cluster.run(1, committing([Some(0); 3])), [Slow, Fit, Fit]);
    assert_eq!(cluster.run(5, committing([None, Some(0), Some(0)])), [Slow, Fit, Fit]);
    assert_eq!(cluster.run(30, committing([None, Some(0), Some(0)])), [Fit; 3]);
}

#[test]
fn a_node_that_loses_its_slow_shards_and_cannot_follow_is_slow() {
    let after = |slow_seconds, lags: bool| {
        let mut cluster = Cluster::of(3);
        cluster.run(10, committing([Some(0); 3]));
        assert_eq!(cluster.run(slow_seconds, committing([Some(1_500), Some(0), Some(0)])), [Fit; 3]);
        cluster.run(2, |id, sample, elapsed| {
            committing([None, Some(0), Some(0)])(id, sample, elapsed);
            sample.peers.iter_mut().for_each(|(peer, link)| link.lags = lags && peer.0 == 0);
        })
    };
    assert_eq!([after(4, true), after(4, false), after(1, true)], [[Slow, Fit, Fit], [Fit; 3], [Fit; 3]]);
}

#[test]
fn a_leader_is_not_blamed_for_an_outage_of_its_followers() {
    let mut cluster = Cluster::of(3);
    // The wait is measured until the followers count as down, and again when they return.
    let outage = |id, sample: &mut Sample, elapsed: Duration| {
        let is_measured = !(ms(1_250)..ms(10_000)).contains(&elapsed);
        sample.commit_delay = (id == 0 && is_measured).then_some(elapsed);
    };
    assert_eq!(cluster.run(10, outage), [Fit; 3]);
}

#[test]
fn overload_makes_no_node_slow() {
    assert_eq!(Cluster::of(3).run(60, committing([Some(3_000), Some(2_000), Some(900)])), [Fit; 3]);
    let hot_shard = committing([Some(3_000), Some(0), None]);
    let busy = |id, sample: &mut Sample, elapsed| {
        hot_shard(id, sample, elapsed);
        sample.proposed_bytes = if id == 0 { 5_000_000 } else { 0 };
    };
    let mut cluster = Cluster::of(3);
    assert_eq!(cluster.run(60, busy), [Fit; 3]);
    let lagging = |_, sample: &mut Sample, _| sample.peers.iter_mut().for_each(|(peer, link)| link.lags = peer.0 == 0);
    assert_eq!(cluster.run(20, lagging), [Fit; 3], "the overload has ended");
    let slow_disks = |id, sample: &mut Sample, elapsed| {
        hot_shard(id, sample, elapsed);
        sample.pace.slowest = Some(ms(200));
    };
    assert_eq!(Cluster::of(3).run(60, slow_disks), [Fit; 3]);
}

#[test]
fn a_shard_that_is_slow_under_every_leader_is_not_passed_around() {
    let led_by = |leader| {
        move |id, sample: &mut Sample, _| {
            sample.commit_delay = if id == leader { Some(ms(3_000)) } else { (id > 1).then_some(ms(0)) };
            sample.peers.values_mut().for_each(|link| link.lags = id == leader);
        }
    };
    let mut cluster = Cluster::of(6);
    assert_eq!(cluster.run(6, led_by(0))[..2], [Slow, Fit]);
    assert_eq!(cluster.run(300, led_by(1)), [Fit; 6]);
}

#[test]
fn a_node_that_keeps_disappearing_waits_ever_longer_for_leaders() {
    let mut cluster = Cluster::of(3);
    let gone = [(0, 1), (0, 2), (1, 0), (2, 0)];
    for wait in [0, 15, 30, 60] {
        cluster.run(5, cut(&gone));
        assert_eq!(cluster.monitors[1].findings.unsteady_peers.is_empty(), wait == 0, "known before its return");
        let mut waited = 0;
        while {
            cluster.run(1, |_, _, _| ());
            !cluster.monitors[1].findings.unsteady_peers.is_empty()
        } {
            assert_eq!(cluster.monitors[1].findings.unsteady_peers, [NodeId(0)].into());
            assert!(cluster.monitors[0].findings.unsteady_peers.is_empty(), "its peers have not disappeared");
            waited += 1;
            assert!(cluster.conditions[0].is_unsteady, "so it hands over what it still leads");
        }
        assert_eq!(waited, wait);
    }
}

proptest! {
    #[test]
    fn a_cluster_that_is_slow_everywhere_has_no_slow_node(
        phases in prop::collection::vec((1_u64..12, 1_u64..2_000), 1..4),
        factors in prop::array::uniform3(1_u64..4),
    ) {
        let mut cluster = Cluster::of(3);
        for (seconds, delay_ms) in phases {
            let slow = |id: u64, sample: &mut Sample, _| {
                let delay = ms(delay_ms * factors[id as usize]);
                sample.pace.slowest = Some(delay);
                sample.peers.values_mut().for_each(|link| link.round_trip = delay);
            };
            prop_assert_eq!(cluster.run(seconds, slow), [Fit; 3]);
        }
    }
}
