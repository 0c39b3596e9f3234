//! Finds the metrics of an application whose lease table does not have the application's name. Pure.
//!
//! The metrics do not name the table. But a worker reports its identifier, which is also the owner of its leases.
//!
//! Holds: a table is linked only if its workers belong to a single namespace and to no other table, or if its tag says so.

use std::collections::{BTreeMap, BTreeSet};

use super::{KclCheckpoints, KclSurvey};

/// The namespaces that were found, by table. They are kept, because new workers report only some time after they have taken
/// their leases.
#[derive(Debug, Default)]
pub(super) struct Namespaces(BTreeMap<String, String>);

impl Namespaces {
    /// The namespace of a table's metrics. `applications_of` returns the namespaces in which a worker has reported.
    pub(super) fn find(
        &mut self,
        checkpoints: &KclCheckpoints,
        survey: &KclSurvey,
        applications_of: impl Fn(&str) -> Vec<String>,
    ) -> String {
        let table = &checkpoints.table;
        if let Some(tagged) = &table.application {
            return tagged.clone();
        }
        let mut reported = BTreeSet::from_iter(owners(checkpoints).into_iter().flat_map(applications_of));
        let known = self.0.get(&table.name).filter(|known| reported.is_empty() || reported.contains(*known));
        if reported.contains(&table.name) {
            self.0.remove(&table.name);
        } else if known.is_none() {
            self.0.remove(&table.name);
            reported.retain(|namespace| !survey.has_table(namespace));
            if reported.len() == 1 && !self.shares_workers(checkpoints, survey, &reported) {
                self.0.retain(|table, _| survey.has_table(table));
                self.0.extend(reported.pop_first().map(|namespace| (table.name.clone(), namespace)));
            }
        }
        self.0.get(&table.name).unwrap_or(&table.name).clone()
    }

    /// Whether the metrics could as well be those of another table, because applications on one host may all use its name as
    /// the identifier of their workers.
    fn shares_workers(&self, checkpoints: &KclCheckpoints, survey: &KclSurvey, reported: &BTreeSet<String>) -> bool {
        let own = owners(checkpoints);
        let is_claimed = |other: &KclCheckpoints| {
            let namespace = other.table.application.as_ref().or(self.0.get(&other.table.name));
            namespace.is_some_and(|namespace| !reported.contains(namespace))
        };
        let others = survey.found.values().map(|found| &found.checkpoints);
        others
            .filter(|other| other.table.name != checkpoints.table.name && !is_claimed(other))
            .any(|other| !owners(other).is_disjoint(&own))
    }
}

fn owners(checkpoints: &KclCheckpoints) -> BTreeSet<&str> {
    checkpoints.leases.values().filter_map(|lease| lease.owner.as_deref()).collect()
}

#[cfg(test)]
mod tests {
    use thalweg_client::internal::{Lease, LeaseTable};

    use super::*;

    /// Each table has one lease, which belongs to this worker.
    fn survey(tables: &[(&str, &str)]) -> KclSurvey {
        KclSurvey::of(tables.iter().flat_map(|(name, worker)| {
            let table = LeaseTable { name: (*name).to_owned(), ..LeaseTable::default() };
            KclCheckpoints::of_table(&table, vec![Lease { owner: Some((*worker).to_owned()), ..Lease::default() }])
        }))
    }

    /// The namespace of the first table.
    fn find(namespaces: &mut Namespaces, survey: &KclSurvey, reports: &[(&str, &str)]) -> String {
        let applications_of = |worker: &str| {
            reports.iter().filter(|(_, own)| *own == worker).map(|(namespace, _)| (*namespace).to_owned()).collect()
        };
        namespaces.find(&survey.found.values().next().unwrap().checkpoints, survey, applications_of)
    }

    #[test]
    fn a_table_keeps_the_namespace_of_its_workers_when_they_are_replaced() {
        let mut namespaces = Namespaces::default();
        let reports = [("billing", "host-1"), ("mail", "host-2")];
        assert_eq!(find(&mut namespaces, &survey(&[("leases", "host-1")]), &[]), "leases");
        assert_eq!(find(&mut namespaces, &survey(&[("leases", "host-1")]), &reports), "billing");
        assert_eq!(find(&mut namespaces, &survey(&[("leases", "host-3")]), &reports), "billing");
        assert_eq!(find(&mut namespaces, &survey(&[("leases", "host-2")]), &reports), "mail");
    }

    #[test]
    fn workers_with_one_identifier_in_several_applications_need_the_tag() {
        let both = [("billing", "host"), ("mail", "host")];
        let mut survey = survey(&[("a-leases", "host"), ("b-leases", "host")]);
        for reports in [&both[..], &both[1..]] {
            assert_eq!(find(&mut Namespaces::default(), &survey, reports), "a-leases");
        }
        survey.found.values_mut().next().unwrap().checkpoints.table.application = Some("billing".to_owned());
        assert_eq!(find(&mut Namespaces::default(), &survey, &both), "billing");
    }

    #[test]
    fn a_namespace_with_a_table_of_its_name_belongs_to_that_table() {
        let survey = survey(&[("leases", "host"), ("mail", "other")]);
        assert_eq!(find(&mut Namespaces::default(), &survey, &[("mail", "host")]), "leases");
    }
}
