//! The step *authorize* for lease tables.
//!
//! Holds: a table counts as a stream of the same name for the patterns of an access key, and only its own policy applies
//! to it. The table of schedules is for administrators, because workers run its queries with their own key.

use std::sync::Arc;

use thalweg_catalog::{AccessKey, SCHEDULES_TABLE};
use thalweg_types::StreamName;

use crate::policy::PolicyContext;
use crate::rule::{self, AccessDecision, AttachedPolicy};
use crate::{ADMINISTER, Access, Auth, BadPolicy, Caller, Denial, Policy};

/// Its name before the actions of policies.
const SERVICE: &str = "dynamodb";

/// The policy of a table. Cheap to clone.
#[derive(Clone, Debug)]
pub struct TablePolicy(Option<Arc<Policy>>);

impl TablePolicy {
    /// A policy that a table has. One that cannot be parsed denies everything.
    pub fn read(text: &str) -> TablePolicy {
        TablePolicy(Policy::parse_for(SERVICE, text).ok().map(Arc::new))
    }

    /// Checks a policy that a table is to get.
    pub fn check_new(text: &str) -> Result<Policy, BadPolicy> {
        Policy::parse_for(SERVICE, text)?.with_valid_principals()
    }
}

/// The table that a call is about, whether it exists or not.
#[derive(Clone, Debug)]
pub struct TableResource {
    /// Its name.
    pub name: StreamName,
    /// Its ARN.
    pub arn: String,
    /// The ARN of the index that the call reads.
    pub index_arn: Option<String>,
    /// Its policy, if it has one.
    pub policy: Option<TablePolicy>,
}

impl Access {
    /// Whether the application with this lease table may read a stream. A table does not record its users, so they are
    /// taken to be the keys that may write to it and are limited to names. A table without such a key belongs to no team.
    pub fn table_users_may_read(&self, table: &str, stream: &StreamName) -> bool {
        let catalog = self.catalog.borrow().clone();
        let is_user = |key: &&Arc<AccessKey>| {
            let writes = |action| rule::names_action(key, action) != Some(false);
            rule::has_name(key, table) && !rule::has_name(key, "") && (writes("PutItem") || writes("UpdateItem"))
        };
        let mut users = catalog.access_keys().filter(is_user).peekable();
        if self.auth() != Auth::Required || users.peek().is_none() {
            return true;
        }
        let resources = self.resources(Some(stream), Some(table));
        let policies = self.policies_of(&resources);
        users.any(|key| {
            let allows = |action| {
                let request = PolicyContext {
                    account: &self.config.account,
                    access_key: &key.id,
                    is_role: key.trust.is_some(),
                    action,
                    resources: [None, None],
                    peer: None,
                    now: self.clock.now(),
                };
                rule::decide(Some(key), &request, Some(stream), &policies) == AccessDecision::Allowed
            };
            // A policy may deny by the client's address, which is unknown here.
            rule::has_stream(key, stream) || allows("GetRecords") || allows("SubscribeToShard")
        })
    }

    /// Checks that the caller may perform an action on a table, or on the tables as a whole.
    pub fn authorize_table(&self, caller: &Caller, action: &str, table: Option<&TableResource>) -> Result<(), Denial> {
        let key = self.catalog.borrow().access_key(&caller.key).cloned();
        let resources = table.map_or([None, None], |table| [Some(&*table.arn), table.index_arn.as_deref()]);
        let policy =
            table.and_then(|table| table.policy.clone()).map(|policy| AttachedPolicy { resources, policy: policy.0 });
        let (account, access_key, peer, now) = (&*self.config.account, &*caller.key, caller.peer, self.clock.now());
        let is_role = caller.session.is_some();
        let request = PolicyContext { account, access_key, is_role, action, resources: [None, None], peer, now };
        let administering = PolicyContext { action: ADMINISTER, ..request };
        if table.is_some_and(|table| table.name.local() == SCHEDULES_TABLE)
            && rule::decide(key.as_deref(), &administering, None, &[]) != AccessDecision::Allowed
        {
            return Err(Denial::NotAllowed);
        }
        match rule::decide(key.as_deref(), &request, table.map(|table| &table.name), policy.as_slice()) {
            AccessDecision::Allowed => Ok(()),
            AccessDecision::DeniedByPolicy(resource) => Err(Denial::ByPolicy { resource: resource.map(Into::into) }),
            AccessDecision::NotAllowed => Err(Denial::NotAllowed),
        }
    }
}
