//! Resource policies: which callers may perform which operations on a stream, a consumer or a lease table.
//!
//! All access keys of this cluster belong to its one account. A key may do everything that no policy
//! denies, so an Allow adds nothing for it. A *restricted* key may only do what a policy allows, or what
//! it was allowed when it was created. A Deny always wins.
//!
//! Policies are written for AWS, and may contain elements that this cluster cannot evaluate. Holds: such a
//! statement never grants access that it was meant to prevent. An Allow applies only if all of its elements
//! certainly match. A Deny applies unless one of its elements certainly does not match: most such statements
//! deny requests that do not come from a certain place or caller, and ignoring them would let in every caller.
//!
//! [`syntax`] parses policies. [`principal`], [`condition`] and [`pattern`] are the parts of a
//! statement. [`facts`] has what is known about a request.

mod condition;
mod facts;
mod pattern;
mod principal;
mod syntax;
mod truth;

use std::collections::BTreeSet;
use std::fmt;

use serde::Deserialize;
use thalweg_aws_protocol::error::excerpt;

use condition::Conditions;
pub(crate) use facts::PolicyContext;
use pattern::any;
pub(crate) use pattern::matches;
use principal::Principal;
use syntax::OneOrMany;
use truth::Truth;

/// A parsed policy.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub struct Policy {
    #[serde(default)]
    #[allow(dead_code, reason = "part of the language; there is one version")]
    version: Option<String>,
    #[serde(default)]
    #[allow(dead_code, reason = "a comment")]
    id: Option<String>,
    statement: OneOrMany<Statement>,
    /// The service whose actions it names.
    #[serde(skip)]
    service: &'static str,
}

/// A statement: its principals, actions, resources and conditions.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "StatementJson")]
struct Statement {
    effect: Effect,
    principals: Selection<Principal>,
    actions: Selection<Vec<String>>,
    /// If absent, everything that the policy is attached to.
    resources: Option<Selection<Vec<String>>>,
    conditions: Conditions,
}

/// The named values, or all except the named ones.
#[derive(Clone, Debug)]
enum Selection<T> {
    Only(T),
    AllExcept(T),
}

/// A statement as written in JSON.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
struct StatementJson {
    #[serde(default)]
    #[allow(dead_code, reason = "a comment")]
    sid: Option<String>,
    effect: Effect,
    principal: Option<Principal>,
    not_principal: Option<Principal>,
    action: Option<OneOrMany<String>>,
    not_action: Option<OneOrMany<String>>,
    resource: Option<OneOrMany<String>>,
    not_resource: Option<OneOrMany<String>>,
    #[serde(default)]
    condition: Conditions,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
enum Effect {
    Allow,
    Deny,
}

/// Why a text is not a valid policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadPolicy(String);

impl fmt::Display for BadPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Invalid policy: {}. A policy is JSON with Version and Statement; a statement has Effect, Principal and \
             Action, and may have Resource and Condition.",
            excerpt(&self.0)
        )
    }
}

/// The result of a policy for a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PolicyDecision {
    /// The request is denied, whatever else allows it.
    Denied,
    /// The request is allowed unless something else denies it.
    Allowed,
    /// The policy does not apply to the request.
    Silent,
}

impl Policy {
    /// Parses the policy of a stream or a consumer.
    pub(crate) fn parse(text: &str) -> Result<Policy, BadPolicy> {
        Policy::parse_for("kinesis", text)
    }

    /// Parses a policy about the actions of a service.
    pub(crate) fn parse_for(service: &'static str, text: &str) -> Result<Policy, BadPolicy> {
        let policy: Policy = serde_json::from_str(text).map_err(|error| BadPolicy(error.to_string()))?;
        let is_ours =
            |action: &str| action.split_once(':').is_some_and(|(named, _)| named.eq_ignore_ascii_case(service));
        let mut actions = policy.statement.0.iter().flat_map(|statement| statement.actions.named());
        if let Some(other) = actions.find(|action| !is_ours(action) && **action != "*") {
            return Err(BadPolicy(format!("the Action `{other}` must start with `{service}:`")));
        }
        Ok(Policy { service, ..policy })
    }

    /// As [`Policy::parse`], for a new policy: its principals must be valid too.
    pub fn parse_new(text: &str) -> Result<Policy, BadPolicy> {
        Policy::parse(text)?.with_valid_principals()
    }

    pub(crate) fn with_valid_principals(self) -> Result<Policy, BadPolicy> {
        self.statement.0.iter().try_for_each(|statement| statement.principals.named().check())?;
        Ok(self)
    }

    /// Evaluates the policy for a request.
    pub(crate) fn evaluate(&self, context: &PolicyContext<'_>) -> PolicyDecision {
        let says = |effect| {
            let statements = self.statement.0.iter().filter(|statement| statement.effect == effect);
            statements.map(|statement| statement.is_about(self.service, context)).max().unwrap_or(Truth::No)
        };
        match (says(Effect::Deny), says(Effect::Allow)) {
            (Truth::Yes | Truth::Unknown, _) => PolicyDecision::Denied,
            (Truth::No, Truth::Yes) => PolicyDecision::Allowed,
            (Truth::No, Truth::No | Truth::Unknown) => PolicyDecision::Silent,
        }
    }

    /// The elements that this cluster does not evaluate, each with its consequence, for the operator.
    pub fn not_judged(&self, account: &str) -> BTreeSet<String> {
        self.statement.0.iter().flat_map(|statement| statement.not_judged(account)).collect()
    }
}

impl<T> Selection<T> {
    /// Combines an element and its `Not` form, of which exactly one must be present.
    fn one_of(name: &str, these: Option<T>, all_but: Option<T>) -> Result<Selection<T>, String> {
        Selection::any_of(name, these, all_but)?.ok_or_else(|| format!("a statement is missing {name}"))
    }

    /// As [`Selection::one_of`], for elements that may both be absent.
    fn any_of(name: &str, these: Option<T>, all_but: Option<T>) -> Result<Option<Selection<T>>, String> {
        match (these, all_but) {
            (Some(_), Some(_)) => Err(format!("a statement has both {name} and Not{name}")),
            (these, all_but) => Ok(these.map(Selection::Only).or(all_but.map(Selection::AllExcept))),
        }
    }

    fn named(&self) -> &T {
        match self {
            Selection::Only(named) | Selection::AllExcept(named) => named,
        }
    }

    /// Whether a value is in the scope; `fits` tells whether it is among the named ones.
    fn has(&self, fits: impl FnOnce(&T) -> Truth) -> Truth {
        match self {
            Selection::Only(named) => fits(named),
            Selection::AllExcept(named) => fits(named).not(),
        }
    }
}

impl TryFrom<StatementJson> for Statement {
    type Error = String;

    fn try_from(written: StatementJson) -> Result<Statement, String> {
        let texts = |list: Option<OneOrMany<String>>| list.map(|OneOrMany(texts)| texts);
        let principals = Selection::one_of("Principal", written.principal, written.not_principal)?;
        principals.named().check_anyone()?;
        let actions = Selection::one_of("Action", texts(written.action), texts(written.not_action))?;
        let resources = Selection::any_of("Resource", texts(written.resource), texts(written.not_resource))?;
        Ok(Statement { effect: written.effect, principals, actions, resources, conditions: written.condition })
    }
}

impl Statement {
    fn is_about(&self, service: &str, context: &PolicyContext<'_>) -> Truth {
        // Names of actions are case-insensitive.
        let action = format!("{service}:{}", context.action).to_ascii_lowercase();
        let is_action = |patterns: &Vec<String>| {
            patterns.iter().any(|pattern| matches(&pattern.to_ascii_lowercase(), &action)).into()
        };
        let is_resource = |patterns: &Vec<String>| {
            any(patterns, context, |pattern| {
                context.resources.iter().flatten().any(|resource| is_resource(pattern, resource))
            })
        };
        let about = self.actions.has(is_action).min(self.binds(context).into());
        if about == Truth::No {
            return about;
        }
        let resources = self.resources.as_ref().map_or(Truth::Yes, |resources| resources.has(is_resource));
        resources.min(self.conditions.hold(context))
    }

    /// Whether the caller is one of the statement's principals.
    fn binds(&self, context: &PolicyContext<'_>) -> bool {
        match (&self.principals, self.effect) {
            (Selection::Only(named), _) => named.includes(context),
            (Selection::AllExcept(named), Effect::Allow) => !named.includes(context),
            (Selection::AllExcept(named), Effect::Deny) => !named.names(context),
        }
    }

    fn not_judged(&self, account: &str) -> impl Iterator<Item = String> {
        let unmatched_names = self.principals.named().unmatched_names(account);
        let follows = match self.effect {
            Effect::Allow => "the Allow statement grants nothing",
            Effect::Deny => "the Deny statement applies regardless of the value",
        };
        unmatched_names.map(|name| format!("principal {name}: matches no access key of this cluster")).chain(
            self.conditions.not_judged().map(move |key| format!("condition key {key} is not evaluated, so {follows}")),
        )
    }
}

/// Whether a pattern matches a resource. Requests are answered in any region that they name, so the
/// region does not distinguish streams, and a different region in the pattern must not disable it.
fn is_resource(pattern: &str, resource: &str) -> bool {
    let in_its_region = || {
        let region = pattern.split(':').nth(3)?;
        let mut parts: Vec<&str> = resource.splitn(5, ':').collect();
        *parts.get_mut(3)? = region;
        Some(matches(pattern, &parts.join(":")))
    };
    matches(pattern, resource) || in_its_region().unwrap_or(false)
}

#[cfg(test)]
mod policy_test;
