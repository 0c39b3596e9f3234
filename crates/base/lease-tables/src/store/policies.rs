//! The resource policies of tables. They are texts here; the node that takes a request evaluates them.

use std::collections::BTreeMap;

use crc_fast::CrcAlgorithm;
use serde_json::json;

use super::{Answer, Tables};
use crate::limits::POLICIES_BYTES_MAX;
use crate::value::to_json;
use crate::{Refusal, RefusalKind};

impl Tables {
    pub(super) fn set_policy(&mut self, name: &str, policy: Option<&str>) -> Answer {
        let mut table = self.table(name)?.clone();
        self.check_policy_room(name, policy)?;
        let old = std::mem::replace(&mut table.policy, policy.map(Into::into));
        if policy.is_some() {
            self.check_share(name, &table, POLICIES_BYTES_MAX, "bytes of policies", |_, table| {
                table.policy.as_deref().map_or(0, str::len)
            })?;
        }
        self.tables.insert(name.to_owned(), table);
        Ok(policy.or(old.as_deref()).map_or(json!({}), |text| json!({ "RevisionId": revision(text) })).to_string())
    }

    pub(super) fn policy(&self, name: &str) -> Answer {
        let missing =
            || Refusal::new(RefusalKind::PolicyNotFound, format!("Table {name} has no resource-based policy"));
        let text = self.table(name)?.policy.as_deref().ok_or_else(missing)?;
        Ok(json!({ "Policy": text, "RevisionId": revision(text) }).to_string())
    }

    pub(super) fn all_policies(&self) -> String {
        to_json(&self.policies().collect::<BTreeMap<_, _>>())
    }

    /// Refuses a policy for a table if all policies would be too large with it.
    pub(super) fn check_policy_room(&self, name: &str, policy: Option<&str>) -> Result<(), Refusal> {
        let others = self.policies().filter(|(table, _)| *table != name).map(|(_, text)| text);
        if policy.is_none() || others.chain(policy).map(str::len).sum::<usize>() <= POLICIES_BYTES_MAX {
            return Ok(());
        }
        let text = format!("The policies of all tables would exceed the maximum of {POLICIES_BYTES_MAX} bytes");
        Err(Refusal::new(RefusalKind::LimitExceeded, text))
    }

    fn policies(&self) -> impl Iterator<Item = (&str, &str)> {
        self.tables.iter().filter_map(|(name, table)| Some((name.as_str(), table.policy.as_deref()?)))
    }
}

fn revision(policy: &str) -> String {
    crc_fast::checksum(CrcAlgorithm::Crc64Nvme, policy.as_bytes()).to_string()
}
