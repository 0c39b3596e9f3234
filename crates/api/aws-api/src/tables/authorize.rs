//! Decides whether a caller may do what a request about tables does, and writes the audit log.

use thalweg_access::{AuditedCall, Caller, Denial, Peer, TablePolicy, TableResource};
use thalweg_aws_protocol::error::excerpt;
use thalweg_aws_protocol::{ApiError, ErrorKind};
use thalweg_client::tables::{Operation, Refusal, Request};

use super::{SERVICE, counted_name};
use crate::Gateway;

/// The context of a request.
pub(super) struct TableCall<'a> {
    pub(super) gateway: &'a Gateway,
    /// The region that the answer names.
    pub(super) region: &'a str,
    /// A request has no key only if this node accepts unsigned requests.
    pub(super) key: Option<&'a str>,
    pub(super) peer: Option<Peer>,
}

impl TableCall<'_> {
    pub(super) fn arn(&self, table: &str) -> String {
        format!("arn:aws:{SERVICE}:{}:{}:table/{table}", self.region, self.gateway.config().account)
    }

    pub(super) async fn authorize(&self, operation: Operation, request: &Request) -> Result<(), ApiError> {
        let Some(key) = self.key else { return Ok(()) };
        let policies = self.gateway.table_policies().current(self.gateway.tables()).await?;
        let caller = Caller { key: key.to_owned(), peer: self.peer };
        for (action, name) in request.actions(operation) {
            let table = name.map(|name| TableResource {
                name: name.parse().expect("the name of a table is valid for a stream"),
                arn: self.arn(name),
                index_arn: request.index().map(|index| format!("{}/index/{index}", self.arn(name))),
                policy: policies.get(name).cloned(),
            });
            if let Err(denial) = self.gateway.access().authorize_table(&caller, action, table.as_ref()) {
                let text = self.denied(key, action, table.as_ref().map_or("*", |table| &table.arn), &denial);
                self.audit(action, name, Err(&text));
                return Err(ApiError::new(ErrorKind::AccessDenied, text));
            }
        }
        Ok(())
    }

    fn denied(&self, key: &str, action: &str, resource: &str, denial: &Denial) -> String {
        let because = match denial {
            Denial::ByPolicy { .. } => "with an explicit deny in a resource-based policy".to_owned(),
            Denial::NotAllowed => format!(
                "because no identity-based policy allows the {SERVICE}:{action} action. A restricted key needs the action \
                 or `leases` in --allow, and the name of the table in --streams."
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

    pub(super) fn audit(&self, action: &str, table: Option<&str>, outcome: Result<(), &str>) {
        let (action, table) = (counted_name(action), table.map(|table| format!("table/{table}")));
        let call = AuditedCall { key: self.key, peer: self.peer, action: &action, stream: table.as_deref() };
        self.gateway.access().audit(&call, outcome);
    }
}
