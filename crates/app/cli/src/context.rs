//! Named contexts: the endpoints and the files for each cluster of a user, in `~/.thalweg/contexts.json`.
//!
//! Holds: the file has the paths of secrets, never a secret. A process reads it once, so that all its calls go to one cluster.
//! The key of a context goes to another endpoint only if the command line names both.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind, IsTerminal, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::sync::{LazyLock, Once};
use std::{env, process};

use anyhow::Context as _;
use serde::{Deserialize, Serialize};
use thalweg_types::{trim_invisible, visible};

use crate::args::ConnectArgs;
use crate::connection::ENDPOINT_VARIABLE;
use crate::exit::{Exit, Failure};
use crate::output::tell;
use crate::text_file;

/// The context that always exists: the cluster on this machine.
pub const DEFAULT: &str = "default";
const CONTEXT_VARIABLE: &str = "THALWEG_CONTEXT";

/// How to reach one cluster.
#[expect(missing_docs, reason = "each field is the option of its name")]
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Context {
    pub endpoint: Vec<String>,
    pub credentials: Option<PathBuf>,
    // Earlier versions refuse a file that has these two fields.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token_file: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
    pub tls_authority: Option<PathBuf>,
    pub tls_certificate: Option<PathBuf>,
    pub tls_key: Option<PathBuf>,
}

impl Context {
    /// This context, with the settings of `other` where it has none. An access key and a token replace each other.
    pub fn or(self, other: Context) -> Context {
        let has_key = self.credentials.is_some();
        let has_token = self.token_file.is_some() || self.role.is_some();
        Context {
            endpoint: if self.endpoint.is_empty() { other.endpoint } else { self.endpoint },
            credentials: self.credentials.or(other.credentials.filter(|_| !has_token)),
            token_file: self.token_file.or(other.token_file.filter(|_| !has_key)),
            role: self.role.or(other.role.filter(|_| !has_key)),
            tls_authority: self.tls_authority.or(other.tls_authority),
            tls_certificate: self.tls_certificate.or(other.tls_certificate),
            tls_key: self.tls_key.or(other.tls_key),
        }
    }
}

/// The content of the file.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct Contexts {
    /// What `thalweg context use` has chosen.
    pub current: Option<String>,
    /// All but [`DEFAULT`], by name.
    pub contexts: BTreeMap<String, Context>,
}

impl Contexts {
    /// The contexts of this user, as they were at the first call.
    pub fn of_user() -> Result<&'static Contexts, Failure> {
        static READ: LazyLock<Result<Contexts, Failure>> =
            LazyLock::new(|| path().map_or_else(|| Ok(Contexts::default()), |path| Contexts::read(&path)));
        READ.as_ref().map_err(|failure| Failure::usage(failure.to_string()))
    }

    fn read(path: &Path) -> Result<Contexts, Failure> {
        if !path.exists() {
            return Ok(Contexts::default());
        }
        serde_json::from_str(&text_file::read(path)?)
            .map_err(|error| Failure::usage(format!("{}: {error}; correct or delete the file", path.display())))
    }

    /// Changes the file. Concurrent changes wait for each other, and a reader never sees half of one.
    pub fn change(change: impl FnOnce(&mut Contexts) -> Result<(), Failure>) -> anyhow::Result<()> {
        let path = path().context("cannot store contexts without a home directory: set HOME")?;
        let cannot_write = || format!("cannot write {}", path.display());
        let _lock = lock(&path).with_context(cannot_write)?;
        let mut contexts = Contexts::read(&path)?;
        change(&mut contexts)?;
        contexts.write(&path).with_context(cannot_write)
    }

    fn write(&self, path: &Path) -> io::Result<()> {
        let draft = path.with_extension("new");
        let mut file = File::create(&draft)?;
        writeln!(file, "{}", serde_json::to_string_pretty(self)?)?;
        file.sync_all()?;
        fs::rename(draft, path)
    }

    /// The name of the current context.
    pub fn current(&self) -> &str {
        self.current.as_deref().unwrap_or(DEFAULT)
    }

    /// The context of this name.
    pub fn get(&self, name: &str) -> Result<Context, Failure> {
        if name == DEFAULT {
            return Ok(Context { endpoint: thalweg_client::environment::endpoints(""), ..Context::default() });
        }
        let unknown = || format!("context `{}` does not exist; `thalweg context ls` lists the contexts", visible(name));
        self.contexts.get(name).cloned().ok_or_else(|| Failure::new(Exit::NotFound, unknown()))
    }
}

fn path() -> Option<PathBuf> {
    env::home_dir().filter(|home| !home.as_os_str().is_empty()).map(|home| home.join(".thalweg/contexts.json"))
}

fn lock(path: &Path) -> io::Result<File> {
    fs::create_dir_all(path.parent().ok_or(ErrorKind::InvalidInput)?)?;
    let file = File::create(path.with_extension("lock"))?;
    file.lock()?;
    Ok(file)
}

/// An empty variable counts as unset.
fn variable(name: &str) -> Option<String> {
    Some(trim_invisible(&env::var_os(name)?.to_string_lossy()).to_owned()).filter(|text| !text.is_empty())
}

/// The variable that chooses the cluster in place of the current context, if one is set.
pub fn overriding_variable() -> Option<&'static str> {
    [ENDPOINT_VARIABLE, CONTEXT_VARIABLE].into_iter().find(|name| variable(name).is_some())
}

/// What names the cluster of a command.
#[derive(Debug, PartialEq, Eq)]
enum Choice {
    Endpoint,
    Named(String),
    Current,
}

impl ConnectArgs {
    /// Options count before variables, and variables before the current context.
    fn choice(&self, variable: impl Fn(&str) -> Option<String>) -> Result<Choice, Failure> {
        match (&self.context, variable(CONTEXT_VARIABLE), variable(ENDPOINT_VARIABLE)) {
            (Some(name), ..) => Ok(Choice::Named(name.clone())),
            _ if !self.endpoint.is_empty() => Ok(Choice::Endpoint),
            (None, Some(_), Some(_)) => Err(Failure::usage(format!(
                "both {CONTEXT_VARIABLE} and {ENDPOINT_VARIABLE} are set: unset one, or use --context"
            ))),
            (None, Some(name), None) => Ok(Choice::Named(name)),
            (None, None, Some(_)) => Ok(Choice::Endpoint),
            (None, None, None) => Ok(Choice::Current),
        }
    }

    /// The options, with the settings of the chosen context where they are not given.
    pub(crate) fn with_context(&self) -> Result<Context, Failure> {
        let ConnectArgs { endpoint, credentials, token_file, role, tls_authority, tls_certificate, tls_key, .. } =
            self.clone();
        let given = Context { endpoint, credentials, token_file, role, tls_authority, tls_certificate, tls_key };
        let name = match self.choice(variable)? {
            Choice::Endpoint => return Ok(given),
            Choice::Named(name) => name,
            Choice::Current => announced(Contexts::of_user()?.current()).to_owned(),
        };
        Ok(given.or(Contexts::of_user()?.get(&name)?))
    }

    /// For a program that starts copies of itself: if it uses the current context, starts it anew with that name in its
    /// environment. Otherwise `thalweg context use` would send later copies to another cluster.
    pub fn pin_context(&self) -> anyhow::Result<()> {
        if self.choice(variable)? != Choice::Current {
            return Ok(());
        }
        let contexts = Contexts::of_user()?;
        contexts.get(contexts.current())?;
        let mut words = env::args_os();
        let mut program = process::Command::new(env::current_exe()?);
        program.arg0(words.next().unwrap_or_default()).args(words).env(CONTEXT_VARIABLE, announced(contexts.current()));
        Err(program.exec()).context("cannot restart the command with the current context; use --context")
    }
}

/// Names the current context on a terminal, because the user may have chosen it long ago.
fn announced(name: &str) -> &str {
    static TOLD: Once = Once::new();
    if name != DEFAULT && io::stderr().is_terminal() {
        TOLD.call_once(|| tell(&format!("context: {}", visible(name))));
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_access_key_and_a_token_replace_each_other() {
        let key = Context { credentials: Some("key".into()), ..Context::default() };
        let token = Context { token_file: Some("token".into()), role: Some("app".to_owned()), ..Context::default() };
        assert_eq!(key.clone().or(token.clone()), key);
        assert_eq!(token.clone().or(key), token);
    }

    #[test]
    fn options_count_before_variables_and_those_before_the_current_context() {
        let choice =
            |args: &ConnectArgs, set: &[&str]| args.choice(|name| set.contains(&name).then(|| "b".to_owned())).ok();
        let both = [CONTEXT_VARIABLE, ENDPOINT_VARIABLE];
        let mut args = ConnectArgs::default();
        assert_eq!(choice(&args, &[]), Some(Choice::Current));
        assert_eq!(choice(&args, &[ENDPOINT_VARIABLE]), Some(Choice::Endpoint));
        assert_eq!(choice(&args, &[CONTEXT_VARIABLE]), Some(Choice::Named("b".to_owned())));
        assert_eq!(choice(&args, &both), None);
        args.endpoint.push("a:1".to_owned());
        assert_eq!(choice(&args, &both), Some(Choice::Endpoint));
        args.context = Some("a".to_owned());
        assert_eq!(choice(&args, &both), Some(Choice::Named("a".to_owned())));
    }
}
