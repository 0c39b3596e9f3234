//! All models with all their planted bugs, as one list.

use std::fmt::Debug;
use std::hash::Hash;

use crate::compaction::{self, Compactions, Observer};
use crate::dedupe::{self, Dedupe};
use crate::delivery::{self, Deliveries};
use crate::explore::{Explored, Protocol, explore};
use crate::fence::{self, Fences, Votes};
use crate::identity::{self, Identities};
use crate::membership::{self, Memberships};
use crate::reshard::{self, Reshards};
use crate::retries::{self, Retries};
use crate::table::{self, Tables};

/// Expected result of a case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expected {
    /// Every property holds.
    Holds,
    /// A property is broken.
    Broken,
}

/// A model with certain bounds, and perhaps a planted bug.
pub struct Case {
    /// The model.
    pub model: &'static str,
    /// How it differs from the plain model; empty for the plain model.
    pub variant: String,
    /// The expected result.
    pub expected: Expected,
    run: Box<dyn Fn() -> Explored>,
}

impl Case {
    fn new<P>(model: &'static str, variant: impl Into<String>, expected: Expected, of: P) -> Case
    where
        P: Protocol + Clone + Send + Sync + 'static,
        P::State: Clone + Debug + Eq + Hash + Send + Sync + 'static,
        P::Action: Clone + Debug + PartialEq + Send + Sync + 'static,
    {
        Case { model, variant: variant.into(), expected, run: Box::new(move || explore(of.clone())) }
    }

    /// Explores it.
    pub fn run(&self) -> Explored {
        (self.run)()
    }
}

/// All cases; with larger bounds if `long`.
pub fn cases(long: bool) -> Vec<Case> {
    let mut cases = reshards(long);
    cases.extend(fences(long));
    cases.extend(dedupes(long));
    cases.extend(sdk_retries(long));
    cases.extend(memberships(long));
    cases.extend(deliveries(long));
    cases.extend(tables(long));
    cases.extend(identities(long));
    cases.extend(compactions(long));
    cases
}

fn reshards(long: bool) -> Vec<Case> {
    let mut cases = Vec::new();
    for (model, merge) in [("split", false), ("merge", true)] {
        let right = if long { Reshards::long(merge) } else { Reshards::short(merge) };
        cases.push(Case::new(model, "", Expected::Holds, right));
        let planted = |bug| Reshards { bug: Some(bug), ..Reshards::short(merge) };
        let with = |bug: reshard::Bug| Case::new(model, format!("{bug:?}"), Expected::Broken, planted(bug));
        cases.extend(reshard::Bug::ALL.map(with));
    }
    cases
}

fn fences(long: bool) -> Vec<Case> {
    let right = if long { Fences::long() } else { Fences::short() };
    let with_votes = |votes| Fences { votes, entries: 2, ..Fences::short() };
    let mut cases = vec![
        Case::new("fence", "", Expected::Holds, right),
        Case::new("fence", "votes lost with the log", Expected::Broken, with_votes(Votes::Lost)),
        Case::new("fence", "votes lost, terms bounded", Expected::Holds, with_votes(Votes::Floor)),
        Case::new("fence", "of two", Expected::Holds, if long { Fences::long_pair() } else { Fences::pair() }),
        Case::new("fence", "of two and one that joins", Expected::Holds, Fences::growing()),
    ];
    let planted = |bug| Fences { bug: Some(bug), ..Fences::planted() };
    cases.extend(fence::Bug::ALL.map(|bug| Case::new("fence", format!("{bug:?}"), Expected::Broken, planted(bug))));
    cases
}

fn dedupes(long: bool) -> Vec<Case> {
    let right = if long { Dedupe::long() } else { Dedupe::short() };
    let mut cases = vec![Case::new("dedupe", "", Expected::Holds, right)];
    let planted = |bug| Dedupe { bug: Some(bug), ..Dedupe::short() };
    cases.extend(dedupe::Bug::ALL.map(|bug| Case::new("dedupe", format!("{bug:?}"), Expected::Broken, planted(bug))));
    cases
}

fn sdk_retries(long: bool) -> Vec<Case> {
    let right = |reuses_id| Retries { reuses_id, faults: if long { 3 } else { 1 }, bug: None };
    let mut cases = vec![
        Case::new("retries", "", Expected::Holds, right(false)),
        Case::new("retries", "two calls with one id", Expected::Holds, right(true)),
    ];
    let with = |bug: retries::Bug| Case::new("retries", format!("{bug:?}"), Expected::Broken, Retries::planted(bug));
    cases.extend(retries::Bug::ALL.map(with));
    cases
}

fn deliveries(long: bool) -> Vec<Case> {
    let right = if long { Deliveries::long() } else { Deliveries::short() };
    let mut cases = vec![Case::new("delivery", "", Expected::Holds, right)];
    let planted = |bug| Deliveries { bug: Some(bug), ..Deliveries::short() };
    let with = |bug: delivery::Bug| Case::new("delivery", format!("{bug:?}"), Expected::Broken, planted(bug));
    cases.extend(delivery::Bug::ALL.map(with));
    cases
}

fn tables(long: bool) -> Vec<Case> {
    let mut cases =
        vec![Case::new("table", "", Expected::Holds, Tables { events: if long { 4 } else { 3 }, bug: None })];
    let with = |bug: table::Bug| Case::new("table", format!("{bug:?}"), Expected::Broken, Tables::planted(bug));
    cases.extend(table::Bug::ALL.map(with));
    cases
}

fn memberships(long: bool) -> Vec<Case> {
    let right = if long { Memberships::long() } else { Memberships::short() };
    let mut cases = vec![Case::new("membership", "", Expected::Holds, right)];
    let planted = |bug| Memberships { bug: Some(bug), ..Memberships::short() };
    let with = |bug: membership::Bug| Case::new("membership", format!("{bug:?}"), Expected::Broken, planted(bug));
    cases.extend(membership::Bug::ALL.map(with));
    cases
}

fn identities(long: bool) -> Vec<Case> {
    let right = [
        ("", Identities::copies(long)),
        ("networks apart", Identities::apart()),
        ("damaged disks", Identities::damaged()),
        ("a node cut off", Identities::cut_off()),
        ("old disk", Identities::old_disk()),
        ("disk of a copy", Identities::disk_of_copy(1)),
        ("disk of a copy, same addresses", Identities::disk_of_copy(0)),
    ];
    let case = |(variant, right)| Case::new("identity", variant, Expected::Holds, right);
    let mut cases: Vec<Case> = right.into_iter().map(case).collect();
    let alone = "old disk, no node knows better";
    cases.push(Case::new("identity", alone, Expected::Broken, Identities::old_disk_alone()));
    let with =
        |bug: identity::Bug| Case::new("identity", format!("{bug:?}"), Expected::Broken, Identities::planted(bug));
    cases.extend(identity::Bug::ALL.map(with));
    cases
}

fn compactions(long: bool) -> Vec<Case> {
    let bounds = if long { Compactions::long } else { Compactions::short };
    let right =
        |observer: Observer| Case::new("compaction", format!("{observer:?}"), Expected::Holds, bounds(observer));
    let mut cases = Vec::from([Observer::Reader, Observer::Backup, Observer::Standby].map(right));
    let with =
        |bug: compaction::Bug| Case::new("compaction", format!("{bug:?}"), Expected::Broken, Compactions::planted(bug));
    cases.extend(compaction::Bug::ALL.map(with));
    cases
}
