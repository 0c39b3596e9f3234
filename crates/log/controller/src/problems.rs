//! What is wrong with this node although it runs, such as a setting that does not fit its cluster.
//!
//! The parts of the node that notice a problem keep it up to date here. Each change is logged once, is counted in
//! `thalweg_problems`, and is reported to the controller, so that `status` and the console show it through every node.
//!
//! Holds: each topic is set from one place, because a call replaces all problems of its topic.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use thalweg_proto::peer::{self, TenantProblem};
use thalweg_proto::permit::{ADMINISTER, CallerPermit, Shown};
use thalweg_proto::v1::NodeProblem;
pub use thalweg_proto::v1::ProblemTopic as Topic;
use thalweg_types::{KeyFingerprint, NodeId, StreamId, StreamName};
use tokio::sync::watch;
use tracing::{error, info, warn};

use crate::NodeProblems;

/// An error of which not every caller may see everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DetailedProblem {
    /// The id and the name of its stream. Only callers who may see the stream see the problem.
    pub stream: Option<(StreamId, String)>,
    /// Set if several nodes report the same problem, which is then shown once.
    pub subject: Option<String>,
    /// For every caller.
    pub text: String,
    /// Further sentences for administrators; may be empty.
    pub admin_text: String,
}

/// How urgent a problem is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// Nothing fails because of it. `status` shows it, and still exits with 0.
    Warning,
    /// An operator has to act.
    Error,
}

/// One thing that a node reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem(peer::Problem);

impl Problem {
    fn new(topic: Topic, severity: Severity, text: String) -> Problem {
        Problem(peer::Problem {
            topic: topic.into(),
            is_warning: severity == Severity::Warning,
            text,
            ..Default::default()
        })
    }

    fn of_tenant(topic: Topic, TenantProblem { tenant, text, is_warning }: TenantProblem) -> Problem {
        Problem(peer::Problem { topic: topic.into(), is_warning, text, tenant: Some(tenant), ..Default::default() })
    }

    /// Whether the node's replicas cannot be relied on for a quorum. Those at both ends of a broken link are up to date, but
    /// could not form one with each other.
    pub(crate) fn impairs_replicas(&self) -> bool {
        !self.0.is_warning && matches!(Topic::try_from(self.0.topic), Ok(Topic::Disk | Topic::Link))
    }

    /// Whether the node was told to stop, and waits until no quorum depends on it.
    pub fn is_delayed_stop(&self) -> bool {
        self.0.topic == i32::from(Topic::DelayedStop)
    }

    fn severity(&self) -> Severity {
        if self.0.is_warning { Severity::Warning } else { Severity::Error }
    }

    /// Whether the problem is that its node has this key only in memory.
    pub fn has_key_in_memory(&self, key: KeyFingerprint) -> bool {
        self.0.keys_in_memory.contains(&u64::from_be_bytes(key.0))
    }

    /// Whether the problem is the caller's: one of another team's stream is not.
    fn concerns(&self, permit: &CallerPermit) -> bool {
        let streams = &self.0.affected_streams;
        streams.is_empty() || streams.iter().any(|id| lists(permit, *id))
    }

    /// The problem as the public API shows it to a caller.
    fn present(&self, node: NodeId, permit: &CallerPermit) -> NodeProblem {
        NodeProblem { node_id: node.0, topic: self.0.topic, is_warning: self.0.is_warning, text: self.shown_to(permit) }
    }

    /// The text for a caller, which names the stream or tenant only if the caller may know it.
    fn shown_to(&self, permit: &CallerPermit) -> String {
        let text = &match &self.0 {
            peer::Problem { text, admin_text, .. } if admin_text.is_empty() => text.clone(),
            peer::Problem { text, admin_text, .. } if permit.covers(Shown::Action(ADMINISTER, None)) => {
                format!("{text}. {admin_text}")
            }
            peer::Problem { text, .. } => format!("{text}. An administrator's `thalweg status` shows the remedy"),
        };
        if self.0.stream_id.is_some_and(|id| lists(permit, id)) {
            return format!("stream `{}`: {text}", self.0.stream_name);
        }
        let listed = self.0.affected_streams.iter().filter(|id| lists(permit, **id)).count();
        if (1..self.0.affected_streams.len()).contains(&listed) {
            return format!("{text}. Your access key may see {listed} of these streams");
        }
        let Some(tenant) = &self.0.tenant else { return text.clone() };
        // A remark may follow the name, such as "(not logged in)".
        match tenant.split(' ').next().unwrap_or_default() {
            name if !permit.covers(Shown::Client(name)) => format!("another client {text}"),
            name if name.parse::<IpAddr>().is_ok() => format!("the client address `{tenant}` {text}"),
            _ => format!("access key `{tenant}` {text}"),
        }
    }
}

/// An administrator also sees a stream that this node does not know.
fn lists(permit: &CallerPermit, stream: u64) -> bool {
    permit.covers(Shown::Action("ListStreams", Some(StreamId(stream))))
        || permit.covers(Shown::Action(ADMINISTER, None))
}

/// The problems of all nodes as the public API shows them to a caller. Of those with one subject, only the first is shown.
pub(crate) fn present(problems: &NodeProblems, permit: &CallerPermit) -> Vec<NodeProblem> {
    let mut subjects = BTreeSet::new();
    let all = problems.iter().flat_map(|(node, of_node)| of_node.iter().map(move |problem| (*node, problem)));
    all.filter(|(_, problem)| problem.concerns(permit))
        .filter(|(_, Problem(problem))| {
            problem.subject.is_empty() || subjects.insert((problem.topic, &problem.subject))
        })
        .map(|(node, problem)| problem.present(node, permit))
        .collect()
}

/// Sends each problem also in the form that earlier versions read. They show every plain text to every caller and as an
/// error, so the problems of tenants are sent separately, and other warnings are left out.
pub(crate) fn to_wire(node: NodeId, problems: &[Problem]) -> peer::NodeProblems {
    let mut wire = peer::NodeProblems { node: node.0, ..Default::default() };
    for Problem(problem) in problems {
        wire.typed_problems.push(problem.clone());
        let peer::Problem { tenant, text, is_warning, .. } = problem.clone();
        match tenant {
            Some(tenant) => wire.tenant_problems.push(TenantProblem { tenant, text, is_warning }),
            None if is_warning => {}
            None => wire.problems.push(text),
        }
    }
    wire
}

pub(crate) fn from_wire(typed: &[peer::Problem], plain: &[String], of_tenants: &[TenantProblem]) -> Vec<Problem> {
    if !typed.is_empty() {
        return typed.iter().cloned().map(Problem).collect();
    }
    let plain = plain.iter().map(|text| Problem::new(Topic::Unspecified, Severity::Error, text.clone()));
    plain.chain(of_tenants.iter().map(|problem| Problem::of_tenant(Topic::Unspecified, problem.clone()))).collect()
}

/// The problems of this node by their topics. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Problems(Arc<watch::Sender<BTreeMap<Topic, Vec<Problem>>>>);

impl Default for Problems {
    fn default() -> Problems {
        Problems(Arc::new(watch::channel(BTreeMap::new()).0))
    }
}

impl Problems {
    /// Sets all problems of a topic as errors, in texts for operators that name the remedy.
    pub fn set(&self, topic: Topic, problems: impl IntoIterator<Item = String>) {
        self.set_with_severity(topic, problems.into_iter().map(|text| (Severity::Error, text)));
    }

    /// Sets all problems of a topic, each as an error or as a warning.
    pub fn set_with_severity(&self, topic: Topic, problems: impl IntoIterator<Item = (Severity, String)>) {
        self.replace(topic, problems.into_iter().map(|(severity, text)| Problem::new(topic, severity, text)).collect());
    }

    /// Sets all problems of a topic as warnings, each with the stream that causes it, if one does.
    pub fn set_warnings(
        &self,
        topic: Topic,
        texts: impl IntoIterator<Item = (Option<(StreamId, StreamName)>, String)>,
    ) {
        let warnings = texts.into_iter().map(|(stream, text)| {
            let (stream_id, name) = stream.map(|(id, name)| (id.0, name.to_string())).unzip();
            let Problem(warning) = Problem::new(topic, Severity::Warning, text);
            Problem(peer::Problem { stream_id, stream_name: name.unwrap_or_default(), ..warning })
        });
        self.replace(topic, warnings.collect());
    }

    /// Sets all problems of a topic as errors with details.
    pub fn set_detailed(&self, topic: Topic, problems: Vec<DetailedProblem>) {
        let problems = problems.into_iter().map(|DetailedProblem { stream, subject, text, admin_text }| {
            let (stream_id, stream_name) = stream.map(|(id, name)| (id.0, name)).unzip();
            let Problem(error) = Problem::new(topic, Severity::Error, text);
            let (stream_name, subject) = (stream_name.unwrap_or_default(), subject.unwrap_or_default());
            let affected_streams = Vec::from_iter(stream_id);
            Problem(peer::Problem { stream_id, stream_name, subject, admin_text, affected_streams, ..error })
        });
        self.replace(topic, problems.collect());
    }

    /// Sets all problems of a topic as errors, each of which only callers who may see one of its streams will see.
    pub fn set_of_streams(&self, topic: Topic, problems: impl IntoIterator<Item = (Vec<StreamId>, String)>) {
        let problems = problems.into_iter().map(|(streams, text)| {
            let Problem(error) = Problem::new(topic, Severity::Error, text);
            Problem(peer::Problem { affected_streams: streams.iter().map(|id| id.0).collect(), ..error })
        });
        self.replace(topic, problems.collect());
    }

    /// Sets all problems of a topic that is about tenants.
    pub fn set_of_tenants(&self, topic: Topic, problems: Vec<TenantProblem>) {
        self.replace(topic, problems.into_iter().map(|problem| Problem::of_tenant(topic, problem)).collect());
    }

    /// Sets the problem of [`Topic::EncryptionKeysInMemory`]. A peer that starts without these keys stays unready.
    pub fn set_keys_in_memory(&self, text: Option<String>, keys: impl Iterator<Item = KeyFingerprint>) {
        let topic = Topic::EncryptionKeysInMemory;
        let keys_in_memory = keys.map(|key| u64::from_be_bytes(key.0)).collect();
        let problem =
            text.map(|text| peer::Problem { topic: topic.into(), text, keys_in_memory, ..Default::default() });
        self.replace(topic, Vec::from_iter(problem.map(Problem)));
    }

    fn replace(&self, topic: Topic, problems: Vec<Problem>) {
        self.0.send_if_modified(|known| {
            let before = known.remove(&topic).unwrap_or_default();
            let is_news = before != problems;
            for problem in problems.iter().filter(|problem| !before.contains(problem)) {
                let text = problem.shown_to(&CallerPermit::everything());
                match problem.severity() {
                    Severity::Warning => warn!(topic = topic.label(), "{text}"),
                    Severity::Error => error!(topic = topic.label(), "{text}"),
                }
            }
            if problems.is_empty() && is_news {
                info!(topic = topic.label(), "solved");
            }
            if !problems.is_empty() {
                known.insert(topic, problems);
            }
            is_news
        });
    }

    /// All problems except warnings, as an operator sees them.
    pub fn list(&self) -> Vec<String> {
        let failing = self.all().into_iter().filter(|problem| problem.severity() == Severity::Error);
        failing.map(|problem| problem.shown_to(&CallerPermit::everything())).collect()
    }

    /// The number of problems with this topic and severity.
    pub fn count(&self, topic: Topic, severity: Severity) -> usize {
        self.0.borrow().get(&topic).into_iter().flatten().filter(|problem| problem.severity() == severity).count()
    }

    pub(crate) fn all(&self) -> Vec<Problem> {
        self.0.borrow().values().flatten().cloned().collect()
    }

    pub(crate) fn watch(&self) -> watch::Receiver<BTreeMap<Topic, Vec<Problem>>> {
        self.0.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use thalweg_proto::errors::WireError;
    use thalweg_proto::permit::{Permit, RecordUse};

    use super::*;

    struct OtherTeam;

    impl Permit for OtherTeam {
        fn check(&self, _: StreamId, _: RecordUse<'_>) -> Result<(), WireError> {
            Ok(())
        }

        fn check_function(&self, _: &str) -> Result<(), WireError> {
            Ok(())
        }

        fn covers(&self, _: Shown<'_>) -> bool {
            false
        }
    }

    #[test]
    fn a_problem_stays_until_its_topic_has_none() {
        let problems = Problems::default();
        let mut changes = problems.watch();
        problems.set(Topic::Auth, None);
        assert!(!changes.has_changed().unwrap());
        problems.set(Topic::Seeds, Some("wrong seeds".to_owned()));
        problems.set(Topic::Auth, ["no keys".to_owned(), "old keys".to_owned()]);
        assert!(changes.has_changed().unwrap());
        assert_eq!(problems.list(), ["wrong seeds", "no keys", "old keys"]);
        changes.mark_unchanged();
        problems.set(Topic::Seeds, Some("wrong seeds".to_owned()));
        assert!(!changes.has_changed().unwrap(), "the same again");
        problems.set(Topic::Auth, None);
        assert_eq!(problems.list(), ["wrong seeds"]);
    }

    #[test]
    fn a_stream_is_named_only_to_callers_who_may_see_it() {
        let problems = Problems::default();
        problems.set_warnings(Topic::DiskForecast, [(Some((StreamId(7), "orders".parse().unwrap())), "large".into())]);
        let shown = |permit| problems.all()[0].shown_to(&permit);
        assert_eq!(shown(CallerPermit::everything()), "stream `orders`: large");
        assert_eq!(shown(CallerPermit::new(OtherTeam)), "large");
    }

    #[test]
    fn a_problem_of_several_nodes_is_shown_once_and_its_details_only_to_administrators() {
        let problems = Problems::default();
        let shared = DetailedProblem {
            stream: Some((StreamId(7), "orders".into())),
            subject: Some("7/0".into()),
            text: "gap".into(),
            admin_text: "Seek `billing`".into(),
        };
        problems
            .set_detailed(Topic::Agreement, vec![shared, DetailedProblem { text: "own".into(), ..Default::default() }]);
        let of_nodes = NodeProblems::from([2, 3].map(|node| (NodeId(node), problems.all())));
        let shown = |permit| Vec::from_iter(present(&of_nodes, &permit).into_iter().map(|problem| problem.text));
        assert_eq!(shown(CallerPermit::everything()), ["stream `orders`: gap. Seek `billing`", "own", "own"]);
        assert_eq!(shown(CallerPermit::new(OtherTeam)), ["own", "own"]);
        let text = problems.all()[0].shown_to(&CallerPermit::new(OtherTeam));
        assert_eq!(text, "gap. An administrator's `thalweg status` shows the remedy");
    }

    #[test]
    fn an_earlier_version_receives_no_warning_as_an_error_and_no_tenant_in_a_plain_text() {
        let problems = Problems::default();
        problems.set_with_severity(Topic::Disk, [(Severity::Warning, "slow".into()), (Severity::Error, "full".into())]);
        let of_tenant = TenantProblem { tenant: "team".into(), text: "fills a pool".into(), is_warning: false };
        problems.set_of_tenants(Topic::SharedPools, vec![of_tenant.clone()]);
        assert_eq!(problems.count(Topic::Disk, Severity::Warning), 1);

        let wire = to_wire(NodeId(1), &problems.all());
        assert_eq!(from_wire(&wire.typed_problems, &wire.problems, &wire.tenant_problems), problems.all());
        assert_eq!(
            from_wire(&[], &wire.problems, &wire.tenant_problems),
            [
                Problem::new(Topic::Unspecified, Severity::Error, "full".into()),
                Problem::of_tenant(Topic::Unspecified, of_tenant)
            ]
        );
    }
}
