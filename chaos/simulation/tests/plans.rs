//! The plans that seeds draw, and the plans in files.

use std::collections::BTreeSet;
use std::path::Path;

use thalweg_marks::Point;
use thalweg_simulation::faults::{Aim, FaultKind};
use thalweg_simulation::features::Feature;
use thalweg_simulation::generator::Scenario;
use thalweg_simulation::recorded::{self, Recorded};
use thalweg_simulation::{Plan, Request, progress};

fn plans(request: Request, seeds: u64) -> impl Iterator<Item = Plan> {
    (0..seeds).map(move |seed| request.plan(seed))
}

fn of(scenario: Scenario) -> Request {
    Request { scenario, ..Request::default() }
}

#[test]
fn clusters_have_three_to_nine_nodes_with_one_to_three_in_a_zone() {
    let drawn = plans(Request::default(), 1_000).map(|plan| (plan.nodes, plan.nodes.div_ceil(plan.zones)));
    let (nodes, per_zone): (BTreeSet<u64>, BTreeSet<u64>) = drawn.unzip();
    assert_eq!(nodes, (3..=9).collect());
    assert_eq!(per_zone, (1..=3).collect());
}

#[test]
fn every_kind_of_fault_is_drawn_and_every_point_is_aimed_at_and_delayed() {
    let plans = Vec::from_iter(plans(Request::default(), 1_000));
    let events = || plans.iter().flat_map(|plan| &plan.events);
    assert_eq!(BTreeSet::from_iter(events().map(|event| event.kind)), FaultKind::all().collect());
    for point in Point::ALL {
        assert!(events().any(|event| event.aim == Aim::Point(*point)), "{point:?}");
        assert!(plans.iter().flat_map(|plan| &plan.delays).any(|delay| delay.point == *point), "{point:?}");
    }
}

#[test]
fn each_feature_changes_the_plan_but_neither_the_cluster_nor_the_other_faults() {
    let cluster = |plan: &Plan| format!("{:?}", (plan.nodes, plan.zones, plan.load_ms, plan.tuning, plan.load));
    for (feature, seed) in Feature::all().flat_map(|feature| (0..20).map(move |seed| (feature, seed))) {
        let without = of(Scenario::Log).plan(seed);
        let with = Request { with: vec![feature], ..of(Scenario::Log) }.plan(seed);
        assert_eq!(cluster(&with), cluster(&without));
        assert!(without.events.iter().all(|event| with.events.iter().any(|other| other.dice == event.dice)));
        assert!(feature == Feature::Delays || format!("{with:?}") != format!("{without:?}"), "{feature}, {seed}");
    }
}

#[test]
fn a_plan_of_any_length_has_its_events_in_order_and_within_the_load() {
    for seconds in [None, Some(10), Some(600)] {
        for plan in plans(Request { seconds, ..of(Scenario::Everything) }, 100) {
            assert!(plan.events.is_sorted_by_key(|event| event.at_ms));
            assert!(plan.events.iter().all(|event| event.at_ms < plan.load_ms && event.node <= plan.nodes));
        }
    }
}

#[test]
fn progress_is_checked_under_each_kind_of_fault_with_at_most_one_other() {
    let mut kinds = BTreeSet::new();
    for Plan { events, features, .. } in plans(of(Scenario::Progress), 200) {
        assert!(features.checks_progress);
        assert!(events.windows(3).all(|three| three[0].at_ms + three[0].for_ms < three[2].at_ms));
        kinds.insert(events[0].kind);
    }
    assert_eq!(kinds, progress::KINDS.into());
}

#[test]
fn a_plan_is_the_same_after_it_was_written_and_read() {
    for plan in plans(of(Scenario::Everything), 50).chain(plans(Request::default(), 200)) {
        let written = Recorded { cause: "a \"cause\"".to_owned(), plan };
        let read: Recorded = serde_json::from_str(&written.to_text()).unwrap();
        assert_eq!(format!("{read:?}"), format!("{written:?}"));
    }
}

#[test]
fn every_recorded_plan_can_be_read_and_names_its_cause() {
    let folders = ["recorded", "recorded/open"].map(|folder| Path::new(env!("CARGO_MANIFEST_DIR")).join(folder));
    // Git keeps no empty folder.
    for folder in folders.iter().filter(|folder| !folder.ends_with("open") || folder.exists()) {
        let files = recorded::files_in(folder).unwrap();
        assert!(!files.is_empty());
        for file in files {
            assert!(!Recorded::read(&file).unwrap().cause.is_empty(), "{}", file.display());
        }
    }
}
