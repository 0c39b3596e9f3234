//! Options from the environment, in the variables of the `thalweg` command.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use thalweg_catalog::Secret;
use thalweg_input::access_key;
use thalweg_tls::TlsFiles;
use thalweg_types::trim_invisible;

use crate::{Credentials, Options};

/// The nodes of the cluster.
const ENDPOINT: &str = "THALWEG_ENDPOINT";
/// The endpoint if [`ENDPOINT`] is unset.
const ENDPOINT_DEFAULT: &str = "127.0.0.1:4567";
const ZONE: &str = "THALWEG_ZONE";
const KEY_FILE: &str = "THALWEG_CREDENTIALS";
const TOKEN_FILE: &str = "THALWEG_TOKEN_FILE";
const ROLE: &str = "THALWEG_ROLE";
const KEY_ID: &str = "AWS_ACCESS_KEY_ID";
const KEY_SECRET: &str = "AWS_SECRET_ACCESS_KEY";
const AUTHORITY: &str = "THALWEG_TLS_AUTHORITY";
const CERTIFICATE: &str = "THALWEG_TLS_CERTIFICATE";
const CERTIFICATE_KEY: &str = "THALWEG_TLS_KEY";

/// A variable of the environment that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{variable}: {why}")]
pub struct EnvironmentError {
    variable: &'static str,
    why: String,
}

impl Options {
    /// Options for the cluster that the environment names:
    ///
    /// | variable | |
    /// |---|---|
    /// | `THALWEG_ENDPOINT` | nodes, separated by commas; default `127.0.0.1:4567` |
    /// | `THALWEG_ZONE` | the client's zone: see [`Options::zone`] |
    /// | `THALWEG_CREDENTIALS` | file with the access key |
    /// | `THALWEG_TOKEN_FILE`, `THALWEG_ROLE` | without that file: see [`Credentials::from_token_file`] |
    /// | `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` | the key, without either file |
    /// | `THALWEG_TLS_AUTHORITY` | PEM file with the authorities that TLS connections trust |
    /// | `THALWEG_TLS_CERTIFICATE`, `THALWEG_TLS_KEY` | PEM files, for nodes that demand a certificate |
    ///
    /// An empty variable counts as unset.
    pub fn from_env() -> Result<Options, EnvironmentError> {
        from_variables(std::env::var_os)
    }
}

fn from_variables(read: impl Fn(&'static str) -> Option<OsString>) -> Result<Options, EnvironmentError> {
    let trimmed = |value: &str| Some(trim_invisible(value).to_owned()).filter(|value| !value.is_empty());
    let variable = |name| trimmed(&read(name)?.to_string_lossy());
    let file = |name| match read(name)?.into_string() {
        Ok(path) => trimmed(&path).map(PathBuf::from),
        Err(path) => Some(PathBuf::from(path)),
    };
    let mut options = Options::new(endpoints(&variable(ENDPOINT).unwrap_or_default()));
    options.zone = variable(ZONE);
    let id = variable(KEY_ID).zip(variable(KEY_SECRET));
    options.credentials = match (file(KEY_FILE), file(TOKEN_FILE), variable(ROLE)) {
        (Some(path), ..) => Some(key_in(&path)?),
        (None, Some(path), role) => Some(Credentials::from_token_file(path, role)),
        (None, None, Some(_)) => return Err(refused(ROLE, format!("requires {TOKEN_FILE}, the path of the token"))),
        (None, None, None) => id.map(|(id, secret)| Credentials::new(id, Secret::new(secret))),
    };
    let identity = match (file(CERTIFICATE), file(CERTIFICATE_KEY)) {
        (Some(certificate), Some(key)) => Some((certificate, key)),
        (None, None) => None,
        (Some(_), None) => {
            return Err(refused(
                CERTIFICATE,
                format!("requires {CERTIFICATE_KEY}, the path of the certificate's private key"),
            ));
        }
        (None, Some(_)) => {
            return Err(refused(
                CERTIFICATE_KEY,
                format!("requires {CERTIFICATE}, the path of the matching certificate"),
            ));
        }
    };
    options.tls = TlsFiles { identity, authority: file(AUTHORITY) };
    Ok(options)
}

/// The endpoints in a list with commas; [`ENDPOINT_DEFAULT`] if it has none.
pub fn endpoints(listed: &str) -> Vec<String> {
    let named: Vec<_> = listed.split(',').map(trim_invisible).filter(|text| !text.is_empty()).collect();
    let named = if named.is_empty() { vec![ENDPOINT_DEFAULT] } else { named };
    named.into_iter().map(str::to_owned).collect()
}

fn key_in(path: &Path) -> Result<Credentials, EnvironmentError> {
    let unusable = |why: &dyn std::fmt::Display| refused(KEY_FILE, format!("{}: {why}", path.display()));
    let bytes = std::fs::read(path).map_err(|error| unusable(&error))?;
    let text = access_key::decode(&bytes).map_err(|error| unusable(&error))?;
    let (id, secret) = access_key::parse(&text).ok_or_else(|| unusable(&access_key::FORM))?;
    if secret.starts_with(access_key::SEALED) {
        return Err(unusable(&access_key::IS_SEALED));
    }
    Ok(Credentials::new(id, Secret::new(secret)))
}

fn refused(variable: &'static str, why: String) -> EnvironmentError {
    EnvironmentError { variable, why }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(variables: &[(&str, &str)]) -> Result<Options, EnvironmentError> {
        from_variables(|name| variables.iter().find(|(set, _)| *set == name).map(|(_, value)| value.into()))
    }

    #[test]
    fn a_token_file_takes_precedence_over_the_variables_of_aws_and_a_role_requires_one() {
        let all = [(TOKEN_FILE, "/token\n"), (ROLE, "app"), (KEY_ID, "id"), (KEY_SECRET, "secret")];
        let credentials = options(&all).unwrap().credentials.unwrap();
        assert_eq!(credentials.token_file(), Some(("/token".into(), Some("app".to_owned()))));
        assert_eq!(options(&all[1..]).err().map(|error| error.variable), Some(ROLE));
    }

    #[test]
    fn unset_and_empty_variables_mean_a_cluster_on_this_machine() {
        for variables in [&[][..], &[(ENDPOINT, " \r\n"), (KEY_FILE, " "), (KEY_ID, ""), (KEY_SECRET, "s")]] {
            let options = options(variables).unwrap();
            assert_eq!(options.endpoints, [ENDPOINT_DEFAULT]);
            assert!(options.credentials.is_none() && options.tls == TlsFiles::default());
        }
    }

    #[test]
    fn all_variables_are_used() {
        let dir = std::env::temp_dir().join(format!("thalweg-environment-{}", std::process::id()));
        std::fs::write(&dir, "aws_access_key_id = A\naws_secret_access_key = s\n").unwrap();
        let set = [
            (ENDPOINT, "a:1, b:2,\n"),
            (KEY_FILE, dir.to_str().unwrap()),
            (ZONE, "a\n"),
            (AUTHORITY, "ca.pem"),
            (CERTIFICATE, "c.pem"),
            (CERTIFICATE_KEY, "k.pem"),
        ];
        let options = options(&set).unwrap();
        std::fs::remove_file(&dir).unwrap();
        assert_eq!(options.endpoints, ["a:1", "b:2"]);
        assert!(options.credentials.is_some());
        assert_eq!(options.zone.as_deref(), Some("a"));
        assert_eq!(options.tls.identity, Some(("c.pem".into(), "k.pem".into())));
        assert_eq!(options.tls.authority, Some("ca.pem".into()));
    }

    #[test]
    fn a_secret_that_its_node_has_sealed_is_refused() {
        let file = std::env::temp_dir().join(format!("thalweg-sealed-{}", std::process::id()));
        std::fs::write(&file, "aws_access_key_id = A\naws_secret_access_key = sealed:AbC=\n").unwrap();
        let refused = options(&[(KEY_FILE, &format!(" {}\r\n", file.display()))]).map(|_| ()).unwrap_err();
        std::fs::remove_file(&file).unwrap();
        assert!(refused.to_string().contains("thalweg admin access-key create"), "{refused}");
    }

    #[test]
    fn what_cannot_be_used_is_named() {
        for (variables, text) in [
            (&[(KEY_FILE, "/nowhere/key")], "THALWEG_CREDENTIALS: /nowhere/key: "),
            (&[(CERTIFICATE, "c.pem")], "THALWEG_TLS_CERTIFICATE: requires THALWEG_TLS_KEY"),
            (&[(CERTIFICATE_KEY, "k.pem")], "THALWEG_TLS_KEY: requires THALWEG_TLS_CERTIFICATE"),
        ] {
            let error = options(variables).unwrap_err().to_string();
            assert!(error.starts_with(text), "{error}");
        }
    }
}
