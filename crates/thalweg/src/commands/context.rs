//! `thalweg context`: names for clusters. [`thalweg_cli::context`] keeps them, and applies them to commands.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use thalweg_cli::context::{Context, Contexts, DEFAULT, overriding_variable};
use thalweg_client::{Client, Options};

use super::storing::Storing;
use crate::cli::{Format, OutputArgs, UnaskedArgs};
use crate::exit::Failure;
use crate::names;
use crate::output::{Listing, print_facts, tell};

const NAME_CHARS_MAX: usize = 64;

/// What to do with contexts.
#[derive(Debug, Subcommand)]
pub(crate) enum ContextCommand {
    /// Save a cluster's connection settings under a name, for --context and `thalweg context use`
    #[command(mut_arg("endpoint", |endpoint| endpoint.required(true)))]
    Create(SettingsArgs),
    /// List the contexts
    #[command(visible_alias = "list")]
    Ls(OutputArgs),
    /// Show a context
    #[command(visible_alias = "show")]
    Describe {
        /// The context [default: the current one]
        #[arg(value_parser = name)]
        name: Option<String>,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Change the specified settings and keep the others
    #[command(visible_alias = "set", alias = "update")]
    Change(SettingsArgs),
    /// Set the current context, which commands use by default
    Use {
        /// The context; `default` is the cluster on this machine
        #[arg(value_parser = name)]
        name: String,
    },
    /// Delete a context; the cluster and the credential files are not affected
    #[command(visible_alias = "rm")]
    Delete {
        /// The context
        #[arg(value_parser = own_name)]
        name: String,
        #[command(flatten)]
        _unasked: UnaskedArgs,
    },
}

/// Arguments of `thalweg context create` and `change`.
#[derive(Args, Debug)]
pub(crate) struct SettingsArgs {
    /// Name of the context: letters, digits, `_`, `-` and `.`
    #[arg(value_parser = own_name)]
    name: String,
    /// Addresses of one or more nodes; use `https://HOST:PORT` for TLS
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', value_parser = names::plain)]
    endpoint: Vec<String>,
    /// File with the access key; the context keeps only its path
    #[arg(long, value_name = "FILE", value_parser = file)]
    credentials: Option<PathBuf>,
    /// File with an OpenID Connect token, to use a role instead of an access key
    #[arg(long, value_name = "FILE", value_parser = file, conflicts_with = "credentials")]
    token_file: Option<PathBuf>,
    /// The role to assume with the token
    #[arg(long, value_name = "NAME", value_parser = names::plain, conflicts_with = "credentials")]
    role: Option<String>,
    /// PEM file with the trusted CA certificates
    #[arg(long, value_name = "FILE", value_parser = file)]
    tls_authority: Option<PathBuf>,
    /// PEM file with the client certificate, for nodes that require one
    #[arg(long, value_name = "FILE", value_parser = file, requires = "tls_key")]
    tls_certificate: Option<PathBuf>,
    /// PEM file with the private key of the client certificate
    #[arg(long, value_name = "FILE", value_parser = file, requires = "tls_certificate")]
    tls_key: Option<PathBuf>,
}

fn name(given: &str) -> Result<String, String> {
    let name = names::plain(given)?;
    match name.len() <= NAME_CHARS_MAX && name.chars().all(|c| c.is_ascii_alphanumeric() || "_-.".contains(c)) {
        true => Ok(name),
        false => Err(format!("use up to {NAME_CHARS_MAX} characters from a-z A-Z 0-9 _ . -")),
    }
}

fn own_name(given: &str) -> Result<String, String> {
    let reserved = || format!("`{DEFAULT}` is reserved for the cluster on this machine: choose another name");
    Some(name(given)?).filter(|name| name != DEFAULT).ok_or_else(reserved)
}

/// The path is absolute, because later commands run in other folders.
fn file(given: &str) -> std::io::Result<PathBuf> {
    match std::fs::metadata(given)?.is_file() {
        true => std::path::absolute(given),
        false => Err(std::io::Error::other("the path must be a regular file, so that later commands can read it")),
    }
}

/// Runs the command.
pub(crate) fn run(command: ContextCommand) -> anyhow::Result<()> {
    match command {
        ContextCommand::Create(args) => store(args, Storing::Create),
        ContextCommand::Change(args) => store(args, Storing::Change),
        ContextCommand::Ls(output) => list(output.format()),
        ContextCommand::Describe { name, output } => describe(name.as_deref(), output.format()),
        ContextCommand::Use { name } => {
            Contexts::change(|all| all.get(&name).map(|_| all.current = Some(name.clone())))?;
            tell(&format!("the current context is `{name}`"));
            warn_if_overridden();
            Ok(())
        }
        ContextCommand::Delete { name, .. } => {
            let mut was_current = false;
            Contexts::change(|all| {
                all.get(&name)?;
                all.contexts.remove(&name);
                was_current = all.current.take_if(|current| *current == name).is_some();
                Ok(())
            })?;
            let current = if was_current { "; the current context is now `default`" } else { "" };
            tell(&format!("deleted the context `{name}`{current}"));
            Ok(())
        }
    }
}

fn store(args: SettingsArgs, storing: Storing) -> anyhow::Result<()> {
    let SettingsArgs { name, endpoint, credentials, token_file, role, tls_authority, tls_certificate, tls_key } = args;
    let given = Context { endpoint, credentials, token_file, role, tls_authority, tls_certificate, tls_key };
    if given == Context::default() {
        return Err(Failure::usage("specify what to change, such as --endpoint or --credentials").into());
    }
    if !given.endpoint.is_empty() {
        // This checks the addresses. A client connects only at its first call.
        Client::connect(Options::new(given.endpoint.clone()))?;
    }
    Contexts::change(|all| {
        let present = all.contexts.remove(&name);
        storing.check("context", &name, present.is_some())?;
        all.contexts.insert(name.clone(), given.or(present.unwrap_or_default()));
        Ok(())
    })?;
    tell(&format!("saved the context `{name}`; select it with --context {name} or `thalweg context use {name}`"));
    Ok(())
}

fn list(format: Format) -> anyhow::Result<()> {
    let all = Contexts::of_user()?;
    let mut listing = Listing::new(&["CONTEXT", "CURRENT", "ENDPOINT"]);
    for name in [DEFAULT].into_iter().chain(all.contexts.keys().map(String::as_str)) {
        let context = all.get(name)?;
        let mark = if name == all.current() { "*" } else { "" };
        listing.push(vec![name.to_owned(), mark.to_owned(), context.endpoint.join(",")], object(all, name, &context));
    }
    warn_if_overridden();
    Ok(listing.print(format)?)
}

fn describe(name: Option<&str>, format: Format) -> anyhow::Result<()> {
    let all = Contexts::of_user()?;
    let name = name.unwrap_or(all.current());
    let context = all.get(name)?;
    let mut facts = vec![("context", name.to_owned()), ("endpoint", context.endpoint.join(","))];
    facts.extend(context.role.clone().map(|role| ("role", role)));
    for (what, file) in [
        ("credentials", &context.credentials),
        ("token file", &context.token_file),
        ("TLS authority", &context.tls_authority),
        ("TLS certificate", &context.tls_certificate),
        ("TLS key", &context.tls_key),
    ] {
        facts.extend(file.as_ref().map(|file| (what, file.display().to_string())));
    }
    warn_if_overridden();
    Ok(print_facts(format, &facts, &object(all, name, &context))?)
}

fn object(all: &Contexts, name: &str, context: &Context) -> Value {
    let mut object = json!(context);
    object["context"] = name.into();
    object["current"] = (name == all.current()).into();
    object
}

fn warn_if_overridden() {
    if let Some(variable) = overriding_variable() {
        tell(&format!("warning: {variable} is set, and overrides the current context"));
    }
}
