//! Tells a call that waits or streams when its caller has lost the right to it.
//!
//! Holds: a front asks for this before it polls the work of the call. So it hands out nothing after this node's catalog
//! shows that the key is deleted.

use std::fmt;

use thalweg_proto::credentials::is_derived;

use crate::{Access, Caller, NotAuthorized};

/// Why an open call ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Revoked {
    /// The access key with this id was deleted.
    KeyDeleted(String),
    /// The call would be refused now.
    Refused(NotAuthorized),
}

impl fmt::Display for Revoked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Revoked::KeyDeleted(key) => write!(f, "the access key `{key}` was deleted: use another one"),
            Revoked::Refused(why) => why.fmt(f),
        }
    }
}

impl Access {
    /// Resolves when the caller's key is deleted, or when `check` fails. That is asked after each change of the catalog.
    pub fn revoked<C>(&self, caller: &Caller, check: C) -> impl Future<Output = Revoked> + use<C>
    where
        C: Fn() -> Result<(), NotAuthorized>,
    {
        let id = caller.key.clone();
        let mut catalog = self.catalog.clone();
        let key = catalog.borrow_and_update().access_key(&id).cloned();
        async move {
            if key.is_none() && !is_derived(&id) {
                return Revoked::KeyDeleted(id);
            }
            while catalog.changed().await.is_ok() {
                // The check comes first, because it also fails for a key that is deleted in between.
                let checked = check();
                // Another key may have got the same id.
                if catalog.borrow().access_key(&id) != key.as_ref() {
                    return Revoked::KeyDeleted(id);
                }
                if let Err(why) = checked {
                    return Revoked::Refused(why);
                }
            }
            // The node stops, which ends the call.
            std::future::pending().await
        }
    }
}
