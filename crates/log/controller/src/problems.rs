//! What is wrong with this node although it runs, such as a setting that does not fit its cluster.
//!
//! The parts of the node that notice a problem keep it up to date here. Each change is logged once, and the node
//! reports its problems to the controller, so that every node can show those of all.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use thalweg_proto::peer::TenantProblem;
use thalweg_proto::permit::{CallerPermit, Shown};
use tokio::sync::watch;
use tracing::{error, info, warn};

/// One thing that a node reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    tenant: Option<String>,
    text: String,
    pub(crate) is_warning: bool,
}

impl From<String> for Problem {
    fn from(text: String) -> Problem {
        Problem { tenant: None, text, is_warning: false }
    }
}

impl From<TenantProblem> for Problem {
    fn from(TenantProblem { tenant, text, is_warning }: TenantProblem) -> Problem {
        Problem { tenant: Some(tenant), text, is_warning }
    }
}

impl Problem {
    /// The text for a caller, which names the tenant only if the caller may know it.
    pub(crate) fn shown_to(&self, permit: &CallerPermit) -> String {
        let text = &self.text;
        let Some(tenant) = &self.tenant else { return text.clone() };
        // A remark may follow the name, such as "(not logged in)".
        match tenant.split(' ').next().unwrap_or_default() {
            name if !permit.covers(Shown::Client(name)) => format!("another client {text}"),
            name if name.parse::<IpAddr>().is_ok() => format!("the client address `{tenant}` {text}"),
            _ => format!("access key `{tenant}` {text}"),
        }
    }
}

/// Nodes of earlier versions show every plain text to every caller, so the problems of tenants are sent separately.
pub(crate) fn to_wire(problems: &[Problem]) -> (Vec<String>, Vec<TenantProblem>) {
    let mut plain = Vec::new();
    let mut of_tenants = Vec::new();
    for Problem { tenant, text, is_warning } in problems.iter().cloned() {
        match tenant {
            Some(tenant) => of_tenants.push(TenantProblem { tenant, text, is_warning }),
            None => plain.push(text),
        }
    }
    (plain, of_tenants)
}

pub(crate) fn from_wire(plain: &[String], of_tenants: &[TenantProblem]) -> Vec<Problem> {
    plain.iter().cloned().map(Problem::from).chain(of_tenants.iter().cloned().map(Problem::from)).collect()
}

/// The problems of this node by their topics. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Problems(Arc<watch::Sender<BTreeMap<&'static str, Vec<Problem>>>>);

impl Default for Problems {
    fn default() -> Problems {
        Problems(Arc::new(watch::channel(BTreeMap::new()).0))
    }
}

impl Problems {
    /// Sets all problems of a topic, in texts for operators that name the remedy.
    pub fn set(&self, topic: &'static str, problems: impl IntoIterator<Item = String>) {
        self.replace(topic, problems.into_iter().map(Problem::from).collect());
    }

    /// Sets all problems of a topic that is about tenants.
    pub fn set_of_tenants(&self, topic: &'static str, problems: Vec<TenantProblem>) {
        self.replace(topic, problems.into_iter().map(Problem::from).collect());
    }

    fn replace(&self, topic: &'static str, problems: Vec<Problem>) {
        self.0.send_if_modified(|known| {
            let before = known.remove(topic).unwrap_or_default();
            let is_news = before != problems;
            for problem in problems.iter().filter(|problem| !before.contains(problem)) {
                let text = problem.shown_to(&CallerPermit::everything());
                match problem.is_warning {
                    true => warn!(topic, "{text}"),
                    false => error!(topic, "{text}"),
                }
            }
            if problems.is_empty() && is_news {
                info!(topic, "solved");
            }
            if !problems.is_empty() {
                known.insert(topic, problems);
            }
            is_news
        });
    }

    /// All problems except warnings, as an operator sees them.
    pub fn list(&self) -> Vec<String> {
        let failing = self.all().into_iter().filter(|problem| !problem.is_warning);
        failing.map(|problem| problem.shown_to(&CallerPermit::everything())).collect()
    }

    pub(crate) fn all(&self) -> Vec<Problem> {
        self.0.borrow().values().flatten().cloned().collect()
    }

    pub(crate) fn watch(&self) -> watch::Receiver<BTreeMap<&'static str, Vec<Problem>>> {
        self.0.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_stays_until_its_topic_has_none() {
        let problems = Problems::default();
        let mut changes = problems.watch();
        problems.set("auth", None);
        assert!(!changes.has_changed().unwrap());
        problems.set("seeds", Some("wrong seeds".to_owned()));
        problems.set("auth", ["no keys".to_owned(), "old keys".to_owned()]);
        assert!(changes.has_changed().unwrap());
        assert_eq!(problems.list(), ["no keys", "old keys", "wrong seeds"]);
        changes.mark_unchanged();
        problems.set("seeds", Some("wrong seeds".to_owned()));
        assert!(!changes.has_changed().unwrap(), "the same again");
        problems.set("auth", None);
        assert_eq!(problems.list(), ["wrong seeds"]);
    }
}
