//! The settings and the parsers that several kinds share.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use thalweg_catalog::QueueDefinition;
use thalweg_client::{Edit, GroupStart, StreamName};
use thalweg_formats::{format_columns, parse_columns};
use thalweg_input::time::{self, Moment};
use thalweg_sql_filter::Filter;
use thalweg_types::visible;

use super::Needed;
use crate::setting::{Form, Rule, Setting, setting};
use crate::values::{Typed, Values};
use crate::{ApplyError, Cluster, Kind, Step};

pub(super) const STREAM: Setting = setting("stream", Form::Name(Kind::Stream)).with(Rule::Fixed).required();
pub(super) const FROM: Setting = setting("from", Form::Parsed(moment)).with(Rule::Initial);
/// A deployment must not resume what an operator or a restore has paused.
pub(super) const PAUSED: Setting = setting("paused", Form::Flag).with(Rule::Kept);
pub(super) const TAGS: Setting = setting("tags", Form::Map(&Form::Text));
pub(super) const WHERE: Setting = setting("where", Form::Parsed(condition));

pub(super) fn name(given: &str) -> Result<String, String> {
    match (1..=128).contains(&given.len())
        && given.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte))
    {
        true => Ok(given.to_owned()),
        false => {
            Err(format!("`{}` is not a valid name: use up to 128 letters, digits, `_`, `-` and `.`", visible(given)))
        }
    }
}

pub(crate) fn stream(given: &str) -> Result<StreamName, ApplyError> {
    given.parse::<StreamName>().map_err(|error| ApplyError::Invalid(error.to_string()))
}

/// Takes `STREAM/NAME` apart.
pub(super) fn in_stream(given: &str) -> Result<(StreamName, String), ApplyError> {
    let alone = || ApplyError::Invalid(format!("the name must include the stream, as in `orders/{}`", visible(given)));
    let (of, own) = given.split_once('/').ok_or_else(alone)?;
    Ok((stream(of)?, name(own).map_err(ApplyError::Invalid)?))
}

pub(super) fn name_in_stream(given: &str) -> Result<String, String> {
    in_stream(given).map(|(stream, name)| format!("{stream}/{name}")).map_err(|error| error.to_string())
}

pub(super) fn stream_of_name(name: &str, _: &Values) -> Needed {
    in_stream(name).map(|(stream, _)| ("", Kind::Stream, stream.to_string())).into_iter().collect()
}

fn moment(given: &str) -> Result<String, String> {
    time::parse(given).map(|_| given.to_owned()).map_err(|error| error.to_string())
}

pub(super) fn condition(given: &str) -> Result<String, String> {
    given.parse::<Filter>().map(|filter| filter.text().to_owned()).map_err(|error| error.to_string())
}

pub(super) fn columns(given: &str) -> Result<String, String> {
    parse_columns(given).map(|columns| format_columns(&columns)).map_err(|error| error.to_string())
}

/// Where a new reader starts.
pub(crate) fn start(cluster: &Cluster, step: &Step) -> GroupStart {
    match time::parse(&step.after["from"].text()).unwrap_or(Moment::Oldest) {
        Moment::Oldest => GroupStart::TrimHorizon,
        Moment::Newest => GroupStart::Latest,
        moment => GroupStart::At(moment.seen_from(cluster.now)),
    }
}

/// Checks the tags that a step sets. Streams and consumers have the same rules as queues.
pub(crate) fn check_tags(Step { before, after, .. }: &Step) -> Result<(), String> {
    let mut set: BTreeMap<String, String> = after["tags"].pairs();
    set.retain(|key, value| before["tags"][key] != *value);
    QueueDefinition::new(0).change_tags(&set, &BTreeSet::new()).map_err(|refusal| refusal.to_string())
}

/// The value of `from`.
pub(super) fn from(start: GroupStart) -> Value {
    match start {
        GroupStart::TrimHorizon => Value::Null,
        GroupStart::Latest => "latest".into(),
        GroupStart::At(instant) => time::format(instant).into(),
    }
}

pub(super) fn edit<T: PartialEq>(before: Option<T>, after: Option<T>) -> Edit<T> {
    if before == after { Edit::Keep } else { after.map_or(Edit::Clear, Edit::Set) }
}

/// For a job whose settings the node that answers cannot read.
pub(super) fn too_new(kind: Kind, name: &str) -> ApplyError {
    ApplyError::Conflict(format!("{kind} `{name}` was created by a newer version: finish the upgrade first"))
}
