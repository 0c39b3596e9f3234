//! The options for the rights and the expiry of a key, which access keys and roles share.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use thalweg_client::{AccessKeyDescription, Edit, KeyOptions, KeyPatch, UnixMillis};
use thalweg_definitions::{KeyActions, parse_actions};
use thalweg_input::time::Moment;
use thalweg_input::{duration, time};
use thalweg_types::trim_invisible;

use crate::exit::Failure;
use crate::human;

#[derive(Args, Debug)]
pub(crate) struct RightsArgs {
    /// Allow only the actions in --allow and those granted by resource policies on streams and consumers
    #[arg(long)]
    restricted: bool,
    /// Actions to allow: action names, patterns such as Get*, or the presets `read`, `write`, `consume`, `queue` and
    /// `leases`. Use `functions:NAMES` or `RunFunction:NAMES` for specific functions, and `UsePlace:NAMES` for specific
    /// connections. Implies --restricted
    #[arg(long, value_name = "ACTION,...", value_delimiter = ',', value_parser = actions)]
    allow: Vec<Actions>,
    /// Limit the access key to streams and lease tables with these names, or patterns such as orders*
    #[arg(long, value_name = "STREAM,...", value_delimiter = ',')]
    streams: Vec<String>,
    /// Also allow cluster administration: nodes, access keys, events and account limits
    #[arg(long)]
    admin: bool,
    /// Limit it to consumer groups and queues with these names, or patterns such as billing-*
    #[arg(long, alias = "group", value_name = "GROUP,...", value_delimiter = ',')]
    groups: Vec<String>,
    /// When it expires: after a duration such as 90d, at a time such as 2030-06-30T12:00:00Z, or `never`
    #[arg(long, value_name = "WHEN", value_parser = expiry)]
    expires: Option<Expiry>,
}

/// The options of `update`. Each replaces one setting.
#[derive(Args, Debug)]
pub(crate) struct RightsChange {
    /// A new description
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    #[command(flatten)]
    rights: RightsArgs,
    /// Allow every action except cluster administration
    #[arg(long, conflicts_with_all = ["allow", "restricted"])]
    unrestricted: bool,
    /// No longer allow cluster administration
    #[arg(long, conflicts_with = "admin")]
    no_admin: bool,
    /// Remove the limit that --streams has set
    #[arg(long, conflicts_with = "streams")]
    all_streams: bool,
    /// Remove the limit that --groups has set
    #[arg(long, conflicts_with = "groups")]
    all_groups: bool,
}

/// The actions that one item of `--allow` stands for.
#[derive(Clone, Debug)]
struct Actions(Vec<String>);

fn actions(text: &str) -> Result<Actions, String> {
    parse_actions(text).map(Actions)
}

#[derive(Clone, Copy, Debug)]
enum Expiry {
    Never,
    In(Duration),
    At(UnixMillis),
}

fn expiry(given: &str) -> Result<Expiry, String> {
    let text = trim_invisible(given);
    match (text.to_ascii_lowercase().as_str(), time::parse(text)) {
        ("never" | "none", _) => Ok(Expiry::Never),
        ("now", _) => Ok(Expiry::In(Duration::ZERO)),
        (_, Ok(Moment::At(at) | Moment::AtUtc(at))) => Ok(Expiry::At(at)),
        _ => duration::parse(text.trim_start_matches('+'))
            .map(Expiry::In)
            .map_err(|_| "use a duration such as 90d, a date such as 2030-06-30, `now` or `never`".to_owned()),
    }
}

impl Expiry {
    fn seen_from(self, now: UnixMillis) -> Result<Option<UnixMillis>, Failure> {
        match self {
            Expiry::Never => Ok(None),
            Expiry::In(time) => Ok(Some(UnixMillis(now.0.saturating_add(time.as_millis() as u64)))),
            Expiry::At(at) if at > now => Ok(Some(at)),
            Expiry::At(at) => Err(Failure::usage(format!(
                "--expires {} is in the past: give a later time, or `now` to refuse the key at once",
                human::instant(at)
            ))),
        }
    }
}

/// `None` if the option is absent. The client refuses an empty set.
fn patterns(given: &[String]) -> Option<BTreeSet<String>> {
    let named = given.iter().map(|name| trim_invisible(name).to_owned()).filter(|name| !name.is_empty());
    (!given.is_empty()).then(|| named.collect())
}

fn edit<T>(value: Option<T>, clears: bool) -> Edit<T> {
    value.map_or(if clears { Edit::Clear } else { Edit::Keep }, Edit::Set)
}

impl RightsArgs {
    fn listed(&self) -> Option<BTreeSet<String>> {
        let listed = self.allow.iter().flat_map(|actions| actions.0.iter().cloned());
        (self.restricted || !self.allow.is_empty()).then(|| listed.collect())
    }

    /// The actions of a new key, or `None` for a key that may do everything but administer the cluster.
    pub(crate) fn allowed(&self) -> Option<BTreeSet<String>> {
        KeyActions { allow: self.listed(), admin: self.admin }.allowed()
    }

    pub(crate) fn options(&self, now: UnixMillis) -> Result<KeyOptions, Failure> {
        Ok(KeyOptions {
            streams: patterns(&self.streams),
            groups: patterns(&self.groups),
            expires_at: self.expires.unwrap_or(Expiry::Never).seen_from(now)?,
            created_by_apply: false,
        })
    }
}

impl RightsChange {
    pub(crate) fn patch(&self, key: &AccessKeyDescription, now: UnixMillis) -> Result<KeyPatch, Failure> {
        let rights = &self.rights;
        let current = KeyActions::of(key.allowed.clone());
        let wanted = KeyActions {
            allow: rights.listed().or(current.allow).filter(|_| !self.unrestricted),
            admin: (rights.admin || current.admin) && !self.no_admin,
        };
        let changes_actions = rights.listed().is_some() || self.unrestricted || rights.admin || self.no_admin;
        let options = rights.options(now)?;
        Ok(KeyPatch {
            description: self.description.clone(),
            allowed: if changes_actions { edit(wanted.allowed(), true) } else { Edit::Keep },
            streams: edit(options.streams, self.all_streams),
            groups: edit(options.groups, self.all_groups),
            expires_at: edit(options.expires_at, rights.expires.is_some()),
            ..KeyPatch::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> RightsChange {
        #[derive(clap::Parser)]
        struct Parsed {
            #[command(flatten)]
            args: RightsChange,
        }
        <Parsed as clap::Parser>::parse_from(format!("update {line}").split_whitespace()).args
    }

    #[test]
    fn a_key_administers_the_cluster_only_if_that_is_asked_for() {
        let allowed = |line: &str| parsed(line).rights.allowed().map(|allowed| Vec::from_iter(allowed).join(" "));
        assert_eq!(allowed(""), None);
        assert_eq!(allowed("--admin").as_deref(), Some("* AdministerCluster"));
        assert_eq!(allowed("--restricted --admin").as_deref(), Some("AdministerCluster"));
        assert_eq!(allowed("--allow write").as_deref(), Some("DescribeStreamSummary ListShards PutRecord PutRecords"));
        assert_eq!(allowed("--allow read,Get*").unwrap().split(' ').count(), 6);
        let named = "InvokeFunction:a-* ListFunctions:a-* RunFunction:a-* UsePlace:lake";
        assert_eq!(allowed("--allow functions:a-*,UsePlace:lake").as_deref(), Some(named));
    }

    #[test]
    fn an_update_keeps_what_it_does_not_name() {
        for (created, update, result) in [
            ("--allow read", "--admin", "--allow read --admin"),
            ("--admin", "--allow write", "--allow write --admin"),
            ("--admin", "--no-admin", ""),
            ("--restricted --admin", "--no-admin", "--restricted"),
            ("--allow read", "--unrestricted", ""),
            ("--allow read", "--expires 1d", "--allow read"),
        ] {
            let key = AccessKeyDescription { allowed: parsed(created).rights.allowed(), ..Default::default() };
            let patch = parsed(update).patch(&key, UnixMillis(1)).unwrap();
            assert_eq!(patch.allowed.applied_to(&key.allowed), parsed(result).rights.allowed(), "{created} {update}");
            assert_eq!(patch.streams, Edit::Keep);
        }
    }
}
