//! The step *authorize*: whether a caller may do what a call does.

use std::fmt;
use std::sync::Arc;

use thalweg_aws_protocol::arn::StreamArn;
use thalweg_catalog::{AccessKey, ConsumerRef, FanOutConsumer, Stream};
use thalweg_types::StreamName;

use crate::policy::PolicyContext;
use crate::rule::{self, ADMINISTER, AccessDecision, AttachedPolicy};
use crate::{Access, Caller};

/// Actions of which the caller needs one. Not empty; a refusal names the first.
pub type OneOf = &'static [&'static str];

/// What a call is about. The default stands for the cluster as a whole.
#[derive(Clone, Debug, Default)]
pub struct Resources {
    /// The name of the stream in this cluster, whether it exists or not.
    pub stream_name: Option<StreamName>,
    /// The ARN of the stream, likewise.
    pub stream_arn: Option<String>,
    /// The ARN of the consumer, likewise.
    pub consumer_arn: Option<String>,
    /// The stream, if it exists.
    pub stream: Option<Arc<Stream>>,
    /// The consumer, if it exists.
    pub consumer: Option<FanOutConsumer>,
}

/// Why a caller may not perform an action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Denial {
    /// A policy denies it.
    ByPolicy {
        /// The ARN of the resource that has the policy.
        resource: Option<String>,
    },
    /// Neither the key nor any policy allows it.
    NotAllowed,
    /// The key is limited to other consumer groups and queues.
    OtherGroup {
        /// The name of the group or the queue.
        name: String,
    },
}

/// A caller may not do something; the text says what, why, and what to change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotAuthorized {
    /// The caller's access key.
    pub key: String,
    /// The action that is missing.
    pub action: String,
    /// The stream that the call is about.
    pub stream: Option<StreamName>,
    /// The reason.
    pub denial: Denial,
}

impl Access {
    /// Looks up a stream and its consumer by their names.
    pub fn resources(&self, stream_name: Option<&StreamName>, consumer_name: Option<&str>) -> Resources {
        let Some(name) = stream_name else { return Resources::default() };
        let stream = self.catalog.borrow().stream(name).cloned();
        let named = stream.as_ref().zip(consumer_name);
        let consumer = named.and_then(|(stream, name)| stream.consumer(&ConsumerRef::from(name))).cloned();
        let arn = StreamArn {
            partition: "aws".to_owned(),
            region: name.region().unwrap_or(&self.config.region).to_owned(),
            account: self.config.account.clone(),
            stream: name.clone(),
        };
        let second = consumer.as_ref().map_or(0, |consumer| consumer.created_at.secs());
        let consumer_arn = consumer_name.map(|name| arn.clone().consumer(name, second).to_string());
        Resources { stream_name: Some(name.clone()), stream_arn: Some(arn.to_string()), consumer_arn, stream, consumer }
    }

    /// Checks that the caller may perform an action of each group on the resources, and the [`rule::prerequisites`] of
    /// these actions.
    pub fn authorize(&self, caller: &Caller, actions: &[&[&str]], on: &Resources) -> Result<(), NotAuthorized> {
        let key = self.catalog.borrow().access_key(&caller.key).cloned();
        let (policies, now) = (self.policies_of(on), self.clock.now());
        if let Some(key) = &key {
            self.last_uses.note(key, now);
        }
        let decide = |action: &str| {
            let (account, access_key, peer) = (&*self.config.account, &*caller.key, caller.peer);
            let is_role = caller.session.is_some();
            let request = PolicyContext { account, access_key, is_role, action, resources: [None, None], peer, now };
            rule::decide(key.as_deref(), &request, on.stream_name.as_ref(), &policies)
        };
        let further = actions.iter().copied().flatten().flat_map(|action| rule::prerequisites(action));
        for group in actions.iter().copied().chain(further.map(|group| &group[..])) {
            if let Some(denial) = denial(group.iter().map(|action| decide(action))) {
                let (key, action, stream) = (caller.key.clone(), group[0].to_owned(), on.stream_name.clone());
                return Err(NotAuthorized { key, action, stream, denial });
            }
        }
        Ok(())
    }

    /// Checks that the caller may use a consumer group or a queue of this name. No policy lifts this limit.
    pub fn authorize_group(&self, caller: &Caller, group: &str) -> Result<(), NotAuthorized> {
        if self.has_key_that(caller, |key| rule::has_group(key, group)) {
            return Ok(());
        }
        let denial = Denial::OtherGroup { name: thalweg_types::visible(crate::cut_for_log(group)).to_string() };
        Err(NotAuthorized { key: caller.key.clone(), action: "UseGroup".to_owned(), stream: None, denial })
    }

    pub(crate) fn policies_of<'r>(&self, on: &'r Resources) -> Vec<AttachedPolicy<'r>> {
        let (stream_arn, consumer_arn) = (on.stream_arn.as_deref(), on.consumer_arn.as_deref());
        let texts = [
            (on.consumer.as_ref().and_then(|consumer| consumer.policy.as_deref()), [consumer_arn, None]),
            (on.stream.as_ref().and_then(|stream| stream.settings.policy.as_deref()), [stream_arn, consumer_arn]),
        ];
        let attached = |text, resources| AttachedPolicy { resources, policy: self.policies.read(text) };
        texts.into_iter().filter_map(|(text, resources)| Some(attached(text?, resources))).collect()
    }
}

/// Why none of the actions of a group is allowed; `None` if one is.
fn denial<'a>(decisions: impl Iterator<Item = AccessDecision<'a>>) -> Option<Denial> {
    let mut denial = Denial::NotAllowed;
    for decision in decisions {
        match decision {
            AccessDecision::Allowed => return None,
            AccessDecision::DeniedByPolicy(resource) => {
                denial = Denial::ByPolicy { resource: resource.map(Into::into) }
            }
            AccessDecision::NotAllowed => {}
        }
    }
    Some(denial)
}

impl fmt::Display for NotAuthorized {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let NotAuthorized { key, action, stream, denial } = self;
        if action == ADMINISTER {
            return write!(
                f,
                "access key `{key}` is not allowed to administer the cluster: use the operator's access key, or \
                 create one with `thalweg admin access-key create --admin`"
            );
        }
        let on = stream.as_ref().map_or_else(String::new, |stream| format!(" on stream `{stream}`"));
        match denial {
            Denial::ByPolicy { .. } => write!(f, "a resource policy denies {action}{on} to access key `{key}`"),
            Denial::OtherGroup { name } => write!(
                f,
                "access key `{key}` may not use a group or a queue named `{name}`: choose a name that matches the \
                 key's `--groups` patterns, or have an administrator change them"
            ),
            Denial::NotAllowed
                if action == "ListStreams"
                    || action == rule::UPDATE_ACCOUNT
                    || AccessKey::NAMED_ACTIONS.iter().any(|named| action.starts_with(named)) =>
            {
                write!(
                    f,
                    "access key `{key}` does not allow {action}{on}: use an access key that lists the action in \
                     `--allow`"
                )
            }
            Denial::NotAllowed => write!(
                f,
                "access key `{key}` does not allow {action}{on}: use an access key that does, or allow the action in \
                 the stream's resource policy"
            ),
        }
    }
}

impl std::error::Error for NotAuthorized {}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use thalweg_catalog::Catalog;
    use thalweg_types::SystemClock;
    use tokio::sync::watch;

    use super::*;
    use crate::{AccessConfig, Auth};

    fn access_to(catalog: Value) -> Arc<Access> {
        let catalog = watch::channel(Arc::new(serde_json::from_value(catalog).unwrap())).1;
        let config = AccessConfig { auth: Auth::Required, account: "0".repeat(12), region: "us-east-1".to_owned() };
        Access::new(config, catalog, Arc::new(SystemClock))
    }

    /// Authorizes an action in a cluster whose key `limited` has these streams and actions.
    fn authorize(
        (streams, allowed): (&[&str], Value),
        key: &str,
        action: &str,
        stream: Option<&str>,
    ) -> Result<(), NotAuthorized> {
        let mut catalog = serde_json::to_value(Catalog::new()).unwrap();
        catalog["access_keys"]["limited"] =
            json!({ "id": "limited", "secret": "s", "created_at": 1, "streams": streams, "allowed": allowed });
        let access = access_to(catalog);
        let stream = stream.map(|name| name.parse::<StreamName>().unwrap());
        let caller = Caller::new(key, None);
        access.authorize(&caller, &[&[action]], &access.resources(stream.as_ref(), None))
    }

    #[test]
    fn a_key_is_limited_to_its_streams_and_to_what_it_names_beyond_them() {
        let may = |allowed, action, stream| authorize((&["ord*"], allowed), "limited", action, stream).is_ok();
        assert!(may(json!(null), "PutRecords", Some("orders")) && may(json!(null), "CreateStream", Some("order2")));
        assert!(!may(json!(null), "PutRecords", Some("audit")));
        assert!(!may(json!(null), "ListStreams", None) && may(json!(["List*"]), "ListStreams", None));
        assert!(!may(json!(["List*"]), "PutRecords", Some("orders")));
    }

    #[test]
    fn a_key_of_an_earlier_release_still_changes_the_account_settings() {
        assert_eq!(authorize((&["a-*"], json!(["*"])), "limited", rule::UPDATE_ACCOUNT, None), Ok(()));
    }

    #[test]
    fn no_pattern_reaches_the_stream_of_the_lease_tables() {
        for pattern in ["*", "l*", "*@*", "lease-tables@_thalwe?"] {
            let read = authorize((&[pattern], json!(["*"])), "limited", "GetRecords", Some("lease-tables@_thalweg"));
            assert!(read.is_err(), "{pattern}");
        }
    }

    #[test]
    fn a_key_sends_records_elsewhere_only_if_it_may_read_them() {
        let missing = |allowed| {
            let refused = authorize((&["orders"], allowed), "limited", rule::USE_PLACE, Some("orders")).err();
            refused.map(|refused| refused.action)
        };
        assert_eq!(missing(json!(null)).as_deref(), Some("UsePlace"), "it is limited to a stream, and places are not");
        assert_eq!(missing(json!(["Get*"])).as_deref(), Some("UsePlace"));
        assert_eq!(missing(json!(["UsePlace"])).as_deref(), Some("GetShardIterator"));
        assert_eq!(missing(json!(["UsePlace", "GetShardIterator"])).as_deref(), Some("GetRecords"));
        assert_eq!(missing(json!(["UsePlace", "Get*"])), None);
    }

    #[test]
    fn only_its_exact_name_and_the_operators_key_allow_administration() {
        let may = |key, allowed| authorize((&["*"], allowed), key, ADMINISTER, None);
        for allowed in [json!(null), json!(["*"]), json!(["Admin*"])] {
            let refused = may("limited", allowed).unwrap_err().to_string();
            assert!(refused.contains("--admin"), "{refused}");
        }
        assert_eq!(may("limited", json!([ADMINISTER])), Ok(()));
        assert_eq!(may(thalweg_proto::credentials::OPERATOR_KEY, json!(null)), Ok(()));
    }

    #[test]
    fn a_lease_table_of_one_team_reads_only_the_streams_that_the_team_may_read() {
        let mut catalog = serde_json::to_value(Catalog::new()).unwrap();
        for (id, streams) in [("a", json!(["a-*"])), ("b", json!(["b-*", "a-shared"])), ("all", json!(["*"]))] {
            catalog["access_keys"][id] = json!({ "id": id, "secret": "s", "created_at": 1, "streams": streams });
        }
        let access = access_to(catalog);
        let may_read = |table, stream: &str| access.table_users_may_read(table, &stream.parse().unwrap());
        assert!(!may_read("b-app", "a-orders"));
        assert!(may_read("a-app", "a-orders") && may_read("b-app", "a-shared") && may_read("of-no-team", "a-orders"));
    }
}
