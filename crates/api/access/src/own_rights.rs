//! Keeps an administrator's access key or role from lifting its own limits.
//!
//! Every change of its own rights is refused, because removing an entry such as `UsePlace:a-*` can also raise them.

use thalweg_catalog::{AccessKey, KeyPatch};

use crate::{Access, Caller};

fn keeps_limits(key: &AccessKey, patch: &KeyPatch) -> bool {
    let KeyPatch { description: _, secret: _, allowed, streams, groups, expires_at, trust } = patch;
    let new_expiry = expires_at.applied_to(&key.expires_at);
    allowed.applied_to(&key.allowed) == key.allowed
        && streams.applied_to(&key.streams) == key.streams
        && groups.applied_to(&key.groups) == key.groups
        && (trust.is_none() || *trust == key.trust)
        && key.expires_at.is_none_or(|old| new_expiry.is_some_and(|new| new <= old))
}

impl Access {
    /// Checks that an administrator may apply this patch to the key `id`. The error has the remedy.
    pub fn authorize_key_patch(&self, caller: &Caller, id: &str, patch: &KeyPatch) -> Result<(), String> {
        if caller.key != id || self.has_key_that(caller, |key| keeps_limits(key, patch)) {
            return Ok(());
        }
        Err(format!(
            "`{id}` may not change its own rights or postpone its own expiry: use the access key of another \
             administrator, or the operator's"
        ))
    }
}
