//! `create`, `change` and `put` for definitions that are stored as a whole: connections, schemas, functions and contexts.
//!
//! A cluster has only `put` for them, so the command looks first, and then writes on the condition that nothing has
//! changed since.

use std::time::Duration;

use thalweg_client::{CallError, Refusal};
use thalweg_types::visible;

use crate::connection::Connection;
use crate::exit::{Exit, Failure};

const ATTEMPTS_MAX: u32 = 20;
/// The node that answers may learn of the other change a moment later.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// What a command expects of the name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Storing {
    /// It is free.
    Create,
    /// It is taken.
    Change,
    /// Nothing: the command creates or replaces.
    Put,
}

impl Storing {
    /// The version that the write requires, given that of the [base](Storing::base).
    pub(super) fn expected(self, version: u64) -> Option<u64> {
        (self != Storing::Put).then_some(version)
    }

    /// Checks the expectation. `noun` is that of the command.
    pub(super) fn check(self, noun: &str, name: &str, exists: bool) -> Result<(), Failure> {
        match (self, exists) {
            (Storing::Create, true) => {
                let text = format!("the {noun} `{name}` already exists; change it with `thalweg {noun} change {name}`");
                Err(Failure::new(Exit::Conflict, text))
            }
            (Storing::Change, false) => Err(not_found(noun, name)),
            _ => Ok(()),
        }
    }

    /// Checks the expectation against a `list` of the cluster, and returns the settings that the options are applied to.
    pub(super) async fn base<T: Default>(
        self,
        cluster: &Connection,
        noun: &str,
        name: &str,
        list: impl Future<Output = Result<Vec<T>, CallError>>,
        name_of: fn(&T) -> &str,
    ) -> anyhow::Result<T> {
        if self == Storing::Put {
            return Ok(T::default());
        }
        let all = cluster.wait(format!("looking for the {noun} `{name}`"), list).await?;
        let present = all.into_iter().find(|one| name_of(one) == name);
        self.check(noun, name, present.is_some())?;
        Ok(present.unwrap_or_default())
    }
}

/// Repeats a read and its conditional write while other changes come between them.
pub(super) async fn retrying<T>(mut attempt: impl AsyncFnMut() -> anyhow::Result<T>) -> anyhow::Result<T> {
    for _ in 1..ATTEMPTS_MAX {
        match attempt().await {
            Err(error) if error.downcast_ref().and_then(CallError::refusal) == Some(Refusal::ChangedMeanwhile) => {
                tokio::time::sleep(RETRY_PAUSE).await
            }
            outcome => return outcome,
        }
    }
    attempt().await
}

pub(super) fn not_found(noun: &str, name: &str) -> Failure {
    Failure::new(Exit::NotFound, format!("there is no {noun} `{}`; `thalweg {noun} ls` lists them", visible(name)))
}
