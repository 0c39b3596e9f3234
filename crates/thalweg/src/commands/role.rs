//! `thalweg role`: roles, which give short-lived credentials to the holders of trusted OIDC tokens.

use std::collections::{BTreeMap, BTreeSet};

use clap::{Args, Subcommand};
use thalweg_client::{AccessKeyDescription, KeyPatch, NewAccessKey, TrustRule};
use thalweg_types::{Clock, SystemClock, trim_invisible};

use super::access_key::rights::{RightsArgs, RightsChange};
use super::access_key::{nothing_to_change, show, tell_changed, tell_deleted};
use super::storing::retrying;
use crate::cli::{ConnectArgs, OutputArgs, UnaskedArgs};
use crate::exit::{Exit, Failure};
use crate::names;
use crate::output::{Listing, print_facts, tell};

/// The command that lists the roles, for error messages.
const ROLES_COMMAND: &str = "thalweg role ls";
const LISTING: &str = "listing the roles";

/// What to do with roles.
#[derive(Debug, Subcommand)]
pub(crate) enum RoleCommand {
    /// Create a role that trusts certain tokens of an issuer
    Create(CreateArgs),
    /// List the roles
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Change the rights of a role, or the tokens that it trusts
    #[command(aliases = ["change", "set"])]
    Update(UpdateArgs),
    /// Delete a role, which ends its sessions
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
}

/// Which of an issuer's tokens a role trusts.
#[derive(Args, Clone, Debug)]
struct TrustArgs {
    /// Trust tokens whose `sub` matches this pattern, such as system:serviceaccount:shop:*; can be repeated
    #[arg(long, alias = "subjects", value_name = "PATTERN", value_parser = trimmed)]
    subject: Vec<String>,
    /// Also require this claim, such as groups=ops; repeat a name to accept several values
    #[arg(long, value_name = "NAME=PATTERN", value_parser = claim)]
    claim: Vec<(String, String)>,
}

/// Arguments of `thalweg role create`.
#[derive(Args, Debug)]
#[command(after_help = "\
Example:
  thalweg role create billing --issuer kubernetes --audience thalweg \\
    --subject system:serviceaccount:shop:billing --allow consume --streams 'orders*'")]
pub(crate) struct CreateArgs {
    /// The name of the role
    #[arg(value_parser = names::plain)]
    name: String,
    /// The `iss` of the tokens, or `kubernetes`. The settings of the nodes must name this issuer too
    #[arg(long, value_name = "URL", value_parser = trimmed)]
    issuer: String,
    /// A value that the `aud` of the tokens must contain
    #[arg(long, value_name = "TEXT", value_parser = trimmed)]
    audience: String,
    #[command(flatten)]
    trust: TrustArgs,
    /// A description, such as the purpose of the role
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    #[command(flatten)]
    rights: RightsArgs,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg role update`.
#[derive(Args, Debug)]
#[command(after_help = "Each option replaces one setting. The other settings stay as they are.")]
pub(crate) struct UpdateArgs {
    /// The name of the role
    #[arg(value_parser = names::plain)]
    name: String,
    /// The `iss` of the tokens, or `kubernetes`
    #[arg(long, value_name = "URL", value_parser = trimmed)]
    issuer: Option<String>,
    /// A value that the `aud` of the tokens must contain
    #[arg(long, value_name = "TEXT", value_parser = trimmed)]
    audience: Option<String>,
    #[command(flatten)]
    trust: TrustArgs,
    /// Remove the requirements that --claim has set
    #[arg(long, conflicts_with = "claim")]
    no_claims: bool,
    #[command(flatten)]
    change: RightsChange,
    /// End all sessions of the role, so that its clients have to exchange a token again
    #[arg(long)]
    end_sessions: bool,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg role ls`.
#[derive(Args, Debug)]
pub(crate) struct LsArgs {
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg role delete`.
#[derive(Args, Debug)]
pub(crate) struct DeleteArgs {
    /// The name of the role
    #[arg(value_parser = names::plain)]
    name: String,
    #[command(flatten)]
    _unasked: UnaskedArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

fn trimmed(given: &str) -> Result<String, String> {
    Some(trim_invisible(given).to_owned()).filter(|text| !text.is_empty()).ok_or_else(|| "it is empty".to_owned())
}

fn claim(given: &str) -> Result<(String, String), String> {
    let (name, pattern) = given.split_once('=').ok_or("write NAME=PATTERN, such as groups=ops")?;
    Ok((trimmed(name)?, trimmed(pattern)?))
}

impl TrustArgs {
    /// Replaces the subjects and the claims of a rule, if any are given.
    fn applied_to(self, rule: TrustRule) -> TrustRule {
        let mut claims: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for (name, pattern) in self.claim {
            claims.entry(name).or_default().insert(pattern);
        }
        TrustRule {
            subjects: if self.subject.is_empty() { rule.subjects } else { BTreeSet::from_iter(self.subject) },
            claims: if claims.is_empty() { rule.claims } else { claims },
            ..rule
        }
    }
}

/// Runs the command.
pub(super) async fn run(command: RoleCommand) -> anyhow::Result<()> {
    match command {
        RoleCommand::Create(args) => create(args).await,
        RoleCommand::Ls(args) => ls(args).await,
        RoleCommand::Update(args) => retrying(async || update(&args).await).await,
        RoleCommand::Delete(args) => delete(args).await,
    }
}

async fn create(args: CreateArgs) -> anyhow::Result<()> {
    let trust = args.trust.applied_to(TrustRule { issuer: args.issuer, audience: args.audience, ..Default::default() });
    trust.check().map_err(Failure::usage)?;
    let options = args.rights.options(SystemClock.now())?;
    let rights = NewAccessKey {
        import: None,
        description: args.description.unwrap_or_default(),
        allowed: args.rights.allowed(),
    };
    let connection = args.connect.open()?;
    let cluster = connection.cluster();
    let creating = cluster.create_role(&args.name, trust, rights, options);
    let role = connection.change(format!("creating role {}", args.name), ROLES_COMMAND, creating).await?;
    tell(&format!("created role {}", role.id));
    print(&role, &args.output)
}

async fn update(args: &UpdateArgs) -> anyhow::Result<()> {
    let connection = args.connect.open()?;
    let cluster = connection.cluster();
    let role = find(connection.wait(LISTING, cluster.access_keys()).await?, &args.name)?;
    let names_trust = args.issuer.is_some()
        || args.audience.is_some()
        || args.no_claims
        || !args.trust.subject.is_empty()
        || !args.trust.claim.is_empty();
    let current = role.trust.clone().unwrap_or_default();
    let trust = args.trust.clone().applied_to(TrustRule {
        issuer: args.issuer.clone().unwrap_or(current.issuer),
        audience: args.audience.clone().unwrap_or(current.audience),
        subjects: current.subjects,
        claims: if args.no_claims { BTreeMap::new() } else { current.claims },
    });
    let patch = KeyPatch { trust: names_trust.then_some(trust), ..args.change.patch(&role, SystemClock.now())? };
    let doing = format!("changing role {}", role.id);
    if patch == KeyPatch::default() && !args.end_sessions {
        return Err(nothing_to_change().into());
    }
    let updating = cluster.update_access_key_if(&role.id, patch, args.end_sessions, role.version);
    let (changed, _) = connection.change(doing, ROLES_COMMAND, updating).await?;
    tell_changed("role", &changed);
    if changed.trust != role.trust && !args.end_sessions {
        tell("existing sessions stay valid until they expire; --end-sessions ends them now");
    }
    print(&changed, &args.output)
}

async fn delete(args: DeleteArgs) -> anyhow::Result<()> {
    let connection = args.connect.open()?;
    let cluster = connection.cluster();
    let role = find(connection.wait(LISTING, cluster.access_keys()).await?, &args.name)?;
    let doing = format!("deleting role {}", role.id);
    let jobs = connection.change(doing, ROLES_COMMAND, cluster.revoke_access_key(&role.id)).await?;
    tell_deleted("role", &role.id, &jobs);
    Ok(())
}

async fn ls(args: LsArgs) -> anyhow::Result<()> {
    let mut listing = Listing::new(&["NAME", "TRUSTS", "EXPIRES", "LAST USED", "PERMISSIONS", "DESCRIPTION"]);
    let connection = args.connect.open()?;
    let keys = connection.wait(LISTING, connection.cluster().access_keys()).await?;
    let now = SystemClock.now();
    for role in &keys {
        let Some(trust) = &role.trust else { continue };
        let cells = vec![
            role.id.clone(),
            trust_text(trust),
            show::expiry(role, now),
            show::last_use(role),
            show::permissions(role),
            role.description.clone(),
        ];
        listing.push(cells, show::object(role, now));
    }
    Ok(listing.print(args.output.format())?)
}

fn find(keys: Vec<AccessKeyDescription>, name: &str) -> Result<AccessKeyDescription, Failure> {
    let found = keys.into_iter().find(|key| key.id == name && key.trust.is_some());
    found.ok_or_else(|| Failure::new(Exit::NotFound, format!("role `{name}` does not exist: see `{ROLES_COMMAND}`")))
}

fn trust_text(trust: &TrustRule) -> String {
    let mut claims = vec![format!("iss={}", trust.issuer), format!("aud={}", trust.audience)];
    claims.extend((!trust.subjects.is_empty()).then(|| format!("sub={}", show::listed(&trust.subjects))));
    claims.extend(trust.claims.iter().map(|(name, patterns)| format!("{name}={}", show::listed(patterns))));
    claims.join("; ")
}

fn print(role: &AccessKeyDescription, output: &OutputArgs) -> anyhow::Result<()> {
    let now = SystemClock.now();
    let mut facts = Vec::from_iter(role.trust.as_ref().map(|trust| ("trusts", trust_text(trust))));
    facts.extend(show::facts(role, now));
    Ok(print_facts(output.format(), &facts, &show::object(role, now))?)
}
