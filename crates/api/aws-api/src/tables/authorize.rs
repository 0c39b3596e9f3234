//! Decides whether a caller may do what a request about tables does, and which tables it sees.

use thalweg_access::{Caller, Denial, TablePolicy, TableResource};
use thalweg_aws_protocol::error::excerpt;
use thalweg_aws_protocol::{ApiError, ErrorKind};
use thalweg_catalog::SCHEDULES_TABLE;
use thalweg_client::tables::{Operation, Refusal, Request};
use thalweg_proto::grant::Granted;
use thalweg_types::StreamName;

use super::SERVICE;
use super::answer::Failure;
use super::policies::ByTable;
use crate::Gateway;
use crate::authorization::permit::grant;

/// The context of a request.
pub(super) struct TableCall<'a> {
    pub(super) gateway: &'a Gateway,
    /// The region that the answer names.
    pub(super) region: &'a str,
    /// A request has no key only if this node accepts unsigned requests.
    pub(super) caller: Option<Caller>,
}

impl TableCall<'_> {
    pub(super) fn arn(&self, table: &str) -> String {
        format!("arn:aws:{SERVICE}:{}:{}:table/{table}", self.region, self.gateway.config().account)
    }

    fn resource(&self, name: &str, index: Option<&str>, policies: &ByTable) -> TableResource {
        TableResource {
            name: name.parse().expect("the name of a table is valid for a stream"),
            arn: self.arn(name),
            index_arn: index.map(|index| format!("{}/index/{index}", self.arn(name))),
            policy: policies.get(name).cloned(),
        }
    }

    pub(super) async fn authorize(&self, operation: Operation, request: &Request) -> Result<(), ApiError> {
        let Some(caller) = &self.caller else { return Ok(()) };
        // All tables and their policies are in one stream, and the writes of many requests share one call.
        grant(Granted::Stream(&StreamName::of_lease_tables()));
        let policies = self.gateway.table_policies().current(self.gateway.tables()).await?;
        for (action, name) in request.actions(operation) {
            let table = name.map(|name| self.resource(name, request.index(), &policies));
            if let Err(denial) = self.gateway.access().authorize_table(caller, action, table.as_ref()) {
                let text = self.denied(&caller.key, action, table.as_ref().map_or("*", |table| &table.arn), &denial);
                return Err(ApiError::new(ErrorKind::AccessDenied, text));
            }
        }
        Ok(())
    }

    /// The tables that the caller's key covers, and those that a policy lets it describe.
    pub(super) async fn listed(&self) -> Result<Vec<String>, Failure> {
        let mut names = self.gateway.tables().names().await?;
        let Some(caller) = &self.caller else { return Ok(names) };
        let policies = self.gateway.table_policies().current(self.gateway.tables()).await?;
        let access = self.gateway.access();
        let describes =
            |name: &str| access.authorize_table(caller, "DescribeTable", Some(&self.resource(name, None, &policies)));
        names.retain(|name| access.lists_name(caller, name) || describes(name).is_ok());
        Ok(names)
    }

    fn denied(&self, key: &str, action: &str, resource: &str, denial: &Denial) -> String {
        let because = match denial {
            Denial::ByPolicy { .. } => "with an explicit deny in a resource-based policy".to_owned(),
            Denial::NotAllowed if resource.split('/').nth(1) == Some(SCHEDULES_TABLE) => {
                "because the schedules table requires an admin access key.".to_owned()
            }
            Denial::NotAllowed | Denial::OtherGroup { .. } => format!(
                "because no identity-based policy allows the {SERVICE}:{action} action. A restricted access key \
                 needs the action or `leases` in --allow, and the name of the table in --streams."
            ),
        };
        let user = format!("arn:aws:iam::{}:user/{key}", self.gateway.config().account);
        format!("User: {user} is not authorized to perform: {SERVICE}:{action} on resource: {resource} {because}")
    }

    /// Refuses a new policy that is not valid, and logs what this cluster cannot evaluate of it.
    pub(super) fn check_policy(&self, request: &Request) -> Result<(), Refusal> {
        let Some((table, text)) = request.new_policy() else { return Ok(()) };
        let policy = TablePolicy::check_new(text).map_err(|error| Refusal::invalid(error.to_string()))?;
        let not_judged = Vec::from_iter(policy.not_judged(&self.gateway.config().account));
        if !not_judged.is_empty() {
            let (resource, not_judged) = (self.arn(table), excerpt(not_judged.join("; ")));
            tracing::warn!(resource, not_judged, "a resource policy has elements that this cluster does not evaluate");
        }
        Ok(())
    }
}
