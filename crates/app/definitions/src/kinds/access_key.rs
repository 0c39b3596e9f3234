//! Access keys and roles. The name of a definition is the key's id.
//!
//! Holds: an empty list never means "no limit", because a template that lacks a value would then grant everything.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use thalweg_client::{AccessKeyDescription, Client, KeyOptions, KeyPatch, NewAccessKey, Secret, TrustRule, UnixMillis};
use thalweg_input::time::{self, Moment};
use thalweg_types::secrets::MASK;
use thalweg_types::trim_invisible;

use super::{Listed, Settled, Table, forms, refuse};
use crate::setting::{Form, Rule, Setting, setting};
use crate::values::{Typed, Values, members};
use crate::{Action, ApplyError, Change, Cluster, KeyActions, Kind, Step, parse_actions};

/// Most characters of a secret.
const SECRET_CHARS_MAX: usize = 256;

const WORD: Form = Form::Parsed(|given| Ok(trim_invisible(given).to_owned()));
const WORDS: Form = Form::List(&WORD);
const DESCRIPTION: Setting = setting("description", Form::Text);
const ALLOW: Setting = setting("allow", WORDS);
const RESTRICTED: Setting = setting("restricted", Form::Flag);
const ADMIN: Setting = setting("admin", Form::Flag);
const STREAMS: Setting = setting("streams", WORDS);
const GROUPS: Setting = setting("groups", WORDS);
const EXPIRES: Setting = setting("expires", Form::Parsed(expiry));

const KEY_SETTINGS: &[Setting] = &[
    setting("secret", Form::Secret).with(Rule::Kept).required(),
    DESCRIPTION,
    ALLOW,
    RESTRICTED,
    ADMIN,
    STREAMS,
    GROUPS,
    EXPIRES,
];
const ROLE_SETTINGS: &[Setting] = &[
    setting("issuer", WORD).required(),
    setting("audience", WORD).required(),
    setting("subjects", WORDS),
    setting("claims", Form::Map(&WORDS)),
    DESCRIPTION,
    ALLOW,
    RESTRICTED,
    ADMIN,
    STREAMS,
    GROUPS,
    EXPIRES,
];

const LOST: &str = "the access of the clients that use it";

pub(super) const KEY_TABLE: Table =
    Table { as_written, settle, lost_with_it: LOST, ..Table::new("access key", "access_keys", KEY_SETTINGS) };
pub(super) const ROLE_TABLE: Table =
    Table { as_written, settle, lost_with_it: LOST, ..Table::new("role", "roles", ROLE_SETTINGS) };

/// A relative time would move with every run.
fn instant(given: &str) -> Option<UnixMillis> {
    match time::parse(given) {
        Ok(Moment::At(at) | Moment::AtUtc(at)) => Some(at),
        _ => None,
    }
}

fn expiry(given: &str) -> Result<String, String> {
    if trim_invisible(given).eq_ignore_ascii_case("never") {
        return Ok(String::new());
    }
    instant(given)
        .map(time::format)
        .ok_or_else(|| "write a date, such as 2030-06-30 or 2030-06-30T12:00:00Z".to_owned())
}

fn set(list: &Value) -> BTreeSet<String> {
    list.texts().into_iter().collect()
}

/// As on the command line, commas separate items.
fn split(list: &Value) -> BTreeSet<String> {
    list.texts().join(",").split(',').map(trim_invisible).filter(|item| !item.is_empty()).map(str::to_owned).collect()
}

/// Brings the lists into the form in which the cluster describes them.
fn as_written(values: &mut Values) -> Settled {
    for name in ["streams", "groups"] {
        let Some(list) = values.get_mut(name) else { continue };
        let patterns = split(list);
        if patterns.is_empty() {
            return Err((name, format!("`{name}` is empty: give a pattern, or remove the setting to allow all names")));
        }
        *list = json!(patterns);
    }
    for (claim, list) in values["claims"].as_object_mut().into_iter().flatten() {
        if set(list).is_empty() {
            return Err(("claims", format!("the claim `{claim}` has no pattern: give one, or remove the claim")));
        }
        *list = json!(set(list));
    }
    values["subjects"] = json!(set(&values["subjects"]));
    let mut allow = BTreeSet::new();
    for item in split(&values["allow"]) {
        allow.extend(parse_actions(&item).map_err(|why| ("allow", why))?);
    }
    let is_restricted = values.get("allow").is_some() || values["restricted"] == true;
    let actions = KeyActions { allow: is_restricted.then_some(allow), admin: values["admin"] == true };
    write_actions(values, actions.allowed());
    Ok(())
}

fn write_actions(values: &mut Values, allowed: Option<BTreeSet<String>>) {
    let KeyActions { allow, admin } = KeyActions::of(allowed);
    values["restricted"] = allow.as_ref().is_some_and(BTreeSet::is_empty).into();
    values["allow"] = json!(allow);
    values["admin"] = admin.into();
}

fn settle(_: &Values, after: &mut Values) -> Settled {
    trust(after).iter().try_for_each(TrustRule::check).map_err(|why| ("", why))?;
    let secret = after["secret"].text();
    let is_valid = secret.len() <= SECRET_CHARS_MAX && secret.bytes().all(|byte| byte.is_ascii_graphic());
    refuse(&[(!is_valid, "secret", "a secret consists of up to 256 ASCII characters, without spaces")])
}

fn allowed(values: &Values) -> Option<BTreeSet<String>> {
    let allow = patterns(&values["allow"]).or((values["restricted"] == true).then(BTreeSet::new));
    KeyActions { allow, admin: values["admin"] == true }.allowed()
}

fn patterns(list: &Value) -> Option<BTreeSet<String>> {
    Some(set(list)).filter(|patterns| !patterns.is_empty())
}

fn options(values: &Values) -> KeyOptions {
    KeyOptions {
        streams: patterns(&values["streams"]),
        groups: patterns(&values["groups"]),
        expires_at: values["expires"].as_str().and_then(instant),
        created_by_apply: true,
    }
}

fn trust(values: &Values) -> Option<TrustRule> {
    Some(TrustRule {
        issuer: values["issuer"].as_str()?.to_owned(),
        audience: values["audience"].text(),
        subjects: set(&values["subjects"]),
        claims: members(&values["claims"]).map(|(name, list)| (name.clone(), set(list))).collect(),
    })
}

fn kind_of(key: &AccessKeyDescription) -> Kind {
    if key.trust.is_some() { Kind::Role } else { Kind::AccessKey }
}

pub(super) async fn list(client: &Client, kind: Kind) -> Result<Listed, ApplyError> {
    let entry = |key: AccessKeyDescription| {
        let mut values = match key.trust {
            Some(TrustRule { issuer, audience, subjects, claims }) => {
                json!({"issuer": issuer, "audience": audience, "subjects": subjects, "claims": claims})
            }
            None => json!({"secret": MASK}),
        };
        values["description"] = key.description.into();
        values["streams"] = json!(key.streams);
        values["groups"] = json!(key.groups);
        values["expires"] = json!(key.expires_at.map(time::format));
        write_actions(&mut values, key.allowed);
        (key.id, values)
    };
    Ok(client.cluster().access_keys().await?.into_iter().filter(|key| kind_of(key) == kind).map(entry).collect())
}

/// Completes the step for a name that the cluster has. Unlike other secrets, that of a key can be compared.
pub(crate) fn compare(step: &mut Step, known: &AccessKeyDescription) -> Result<(), String> {
    if kind_of(known) != step.kind {
        return Err(format!(
            "the cluster has the {} `{}`: use another name, or delete it first",
            kind_of(known),
            known.id
        ));
    }
    if known.from_file {
        return Err("it comes from the nodes' `access_key_file`: use another name".to_owned());
    }
    let secret = step.after["secret"].secret();
    if secret.is_empty() {
        return Ok(());
    }
    if known.has_secret(&Secret::new(secret)) {
        step.after["secret"] = MASK.into();
    } else {
        let change = Change { setting: "secret", before: Some(MASK.to_owned()), after: Some(format!("{MASK} (new)")) };
        step.changes.insert(0, change);
    }
    step.action = if step.changes.is_empty() { Action::Keep } else { Action::Change };
    Ok(())
}

pub(super) async fn apply(cluster: &Cluster, step: &Step) -> Result<(), ApplyError> {
    let Step { name, action, after, .. } = step;
    let keys = cluster.client.cluster();
    if *action == Action::Delete {
        for job in keys.revoke_access_key(name).await? {
            (cluster.warn)(&format!("{} `{}`, which `{name}` has created, keeps running", job.kind, job.name));
        }
        return Ok(());
    }
    if options(after).expires_at.is_some_and(|at| at <= cluster.now) {
        (cluster.warn)(&format!("{} `{name}` has expired: change `expires` to use it", step.kind));
    }
    let import = Some((name.clone(), Secret::new(after["secret"].secret())));
    let key = NewAccessKey { import, description: after["description"].text(), allowed: allowed(after) };
    match (action, trust(after)) {
        (Action::Create, Some(trust)) => drop(keys.create_role(name, trust, key, options(after)).await?),
        (Action::Create, None) => drop(keys.create_access_key_with(key, options(after)).await?),
        _ => drop(keys.update_access_key(name, patch(step)).await?),
    }
    Ok(())
}

fn patch(step @ Step { before, after, .. }: &Step) -> KeyPatch {
    let old = options(before);
    let new = options(after);
    KeyPatch {
        description: Some(after["description"].text()),
        secret: step.sends("secret").then(|| Secret::new(after["secret"].secret())),
        allowed: forms::edit(allowed(before), allowed(after)),
        streams: forms::edit(old.streams, new.streams),
        groups: forms::edit(old.groups, new.groups),
        expires_at: forms::edit(old.expires_at, new.expires_at),
        trust: trust(after),
    }
}
