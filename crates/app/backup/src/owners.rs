//! The empty files with which clusters show each other who writes to a backup location.
//!
//! ```text
//! owners/token.<lineage>.<cluster>.<epoch>-<token>.<time>    the newest token of a cluster, renewed while it runs
//! owners/objection.<lineage>.<time>                          renewed by a cluster that has lost the token, while it runs
//! owners/taken-over.<cluster>.<standby>                      left by a standby that has taken over from the cluster
//! ```
//! The *lineage* is the first id of a cluster. It survives a recovery, and all copies of the cluster share it.
//! Times are those of the writer, so that nothing depends on the clock of the storage.
//!
//! Holds: one listing returns all of these files. A cluster deletes its older files when it renews one.

use std::time::Duration;

use object_store::path::Path;
use thalweg_catalog::Claim;
use thalweg_client::Client;
use thalweg_client::ownership::OwnershipState;
use thalweg_types::UnixMillis;

use crate::BackupError;
use crate::location::{Store, StoreError};

const FOLDER: &str = "owners";

/// The longest time between two renewals of a token.
pub const RENEWAL_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// Allows for slow requests, and for clocks that differ slightly.
const SLACK: Duration = Duration::from_secs(5);

/// The time after which a cluster that writes at this interval counts as stopped.
pub fn silence(interval: Duration) -> Duration {
    2 * interval + SLACK
}

/// Whether a cluster that writes at this interval, and has last done so at `written`, is still running.
pub fn is_recent(written: UnixMillis, interval: Duration, now: UnixMillis) -> bool {
    Duration::from_millis(now.0.saturating_sub(written.0)) <= silence(interval)
}

/// Refuses a manual backup of a possible copy at the location of the original's schedule. A site whose standby has taken
/// over may still save its remaining records there. Any node answers these calls, so the check needs no majority.
pub(crate) async fn check_manual_backup(client: &Client, store: &Store) -> Result<(), BackupError> {
    let signs = Signs::list(store).await?;
    if signs.renewals().next().is_none() {
        return Ok(());
    }
    let state = client.ownership().describe().await?.map(|ownership| ownership.state());
    if !matches!(state, Some(OwnershipState::Held | OwnershipState::Verifying | OwnershipState::Displaced)) {
        return Ok(());
    }
    let id = client.cluster().describe().await?.cluster_id;
    let is_owned = signs.renewals().any(|(cluster, _)| cluster == id);
    let is_taken_over = signs.0.iter().any(|sign| matches!(sign, Sign::TakenOver { cluster, .. } if *cluster == id));
    if is_owned && !is_taken_over { Err(BackupError::NotOwner) } else { Ok(()) }
}

/// A token in the storage. Tiering locations have the same tokens in a folder of their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Token {
    /// Rises with each renewal.
    pub epoch: u64,
    /// Random.
    pub value: u64,
}

impl Token {
    /// The token of a claim.
    pub fn of(claim: Claim) -> Token {
        Token { epoch: claim.epoch, value: claim.token }
    }

    /// The token as a part of a file name.
    pub fn name(self) -> String {
        format!("{:020}-{:016x}", self.epoch, self.value)
    }

    /// The inverse of [`Token::name`].
    pub fn parse(name: &str) -> Option<Token> {
        let (epoch, value) = name.split_once('-')?;
        let token = Token { epoch: epoch.parse().ok()?, value: u64::from_str_radix(value, 16).ok()? };
        (token.name() == name).then_some(token)
    }
}

/// One of the files.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the module's documentation explains the fields")]
pub enum Sign {
    Token { lineage: String, cluster: String, token: Token, at: UnixMillis },
    Objection { lineage: String, at: UnixMillis },
    TakenOver { cluster: String, by: String },
}

impl Sign {
    fn name(&self) -> String {
        match self {
            Sign::Token { lineage, cluster, token, at } => {
                format!("token.{lineage}.{cluster}.{}.{}", token.name(), at.0)
            }
            Sign::Objection { lineage, at } => format!("objection.{lineage}.{}", at.0),
            Sign::TakenOver { cluster, by } => format!("taken-over.{cluster}.{by}"),
        }
    }

    /// `None` for the files of people and their tools.
    fn parse(name: &str) -> Option<Sign> {
        let time = |ms: &str| ms.parse().ok().map(UnixMillis);
        match Vec::from_iter(name.split('.'))[..] {
            ["token", lineage, cluster, token, at] => {
                let (lineage, cluster) = (lineage.into(), cluster.into());
                Some(Sign::Token { lineage, cluster, token: Token::parse(token)?, at: time(at)? })
            }
            ["objection", lineage, at] => Some(Sign::Objection { lineage: lineage.into(), at: time(at)? }),
            ["taken-over", cluster, by] => Some(Sign::TakenOver { cluster: cluster.into(), by: by.into() }),
            _ => None,
        }
    }

    /// Writes the file.
    pub async fn put(&self, store: &Store) -> Result<(), StoreError> {
        store.put(&Path::from(FOLDER).join(self.name()), Vec::new()).await
    }

    /// Deletes the file, if it exists.
    pub async fn delete(&self, store: &Store) -> Result<(), StoreError> {
        store.delete(&Path::from(FOLDER).join(self.name())).await
    }
}

/// The files of a location.
#[derive(Clone, Debug, Default)]
pub struct Signs(pub Vec<Sign>);

impl Signs {
    /// Lists them.
    pub async fn list(store: &Store) -> Result<Signs, StoreError> {
        let found = store.list(&Path::from(FOLDER)).await?;
        Ok(Signs(found.iter().filter_map(|found| Sign::parse(found.name.filename()?)).collect()))
    }

    /// The ids of the clusters that have a token, with the time of each token.
    pub fn renewals(&self) -> impl Iterator<Item = (&str, UnixMillis)> {
        self.0.iter().filter_map(|sign| match sign {
            Sign::Token { cluster, at, .. } => Some((cluster.as_str(), *at)),
            _ => None,
        })
    }

    /// The standby that has taken over from a cluster.
    pub fn successor_of(&self, source: &str) -> Option<&str> {
        self.0.iter().find_map(|sign| match sign {
            Sign::TakenOver { cluster, by } if cluster == source => Some(by.as_str()),
            _ => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn names_read_back_and_other_files_are_ignored(
            (epoch, value, ms) in any::<(u64, u64, u64)>(),
            (first, second) in ("[0-9a-f]{32}", "[0-9a-f]{32}"),
            other in "\\PC{0,40}",
        ) {
            let (token, at) = (Token { epoch, value }, UnixMillis(ms));
            let signs = [
                Sign::Token { lineage: first.clone(), cluster: second.clone(), token, at },
                Sign::Objection { lineage: first.clone(), at },
                Sign::TakenOver { cluster: first, by: second },
            ];
            for sign in signs {
                prop_assert_eq!(Sign::parse(&sign.name()), Some(sign));
            }
            prop_assert_eq!((Sign::parse(&other), Token::parse(&other)), (None, None));
        }
    }
}
