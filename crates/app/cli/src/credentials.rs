//! The access key or the token of a command: from its options, its context, or the environment.
//!
//! Holds: no secret is taken from the command line, where other users of the machine could read it.

use std::env;
use std::path::{Path, PathBuf};

use thalweg_client::{Credentials, Secret};
use thalweg_input::access_key;
use thalweg_sealing::{OPERATOR_FILE, open_secret};
use thalweg_types::trim_invisible;

use crate::context::Context;
use crate::dev_key;
use crate::exit::Failure;

const FILE_VARIABLE: &str = "THALWEG_CREDENTIALS";
const TOKEN_VARIABLE: &str = "THALWEG_TOKEN_FILE";
const ROLE_VARIABLE: &str = "THALWEG_ROLE";
const DATA_DIR: &str = "THALWEG_DATA_DIR";
/// Opens the operator's key of a node that seals its secrets.
const SEALING_KEYS: &str = "THALWEG_SEALING_KEY_FILE";
const ID: &str = "AWS_ACCESS_KEY_ID";
const SECRET: &str = "AWS_SECRET_ACCESS_KEY";

/// The first of these: the key or the token in `given`, the file in `THALWEG_CREDENTIALS`, the one in
/// `THALWEG_TOKEN_FILE`, the variables that AWS SDKs read, the operator's key of the node whose data directory the
/// environment names (as in a container), and that of this user's development cluster at `endpoints`. An empty variable
/// counts as unset.
pub(crate) fn find(given: &Context, endpoints: &[String]) -> Result<Option<Credentials>, Failure> {
    let variable =
        |name| env::var(name).ok().map(|text| trim_invisible(&text).to_owned()).filter(|text| !text.is_empty());
    let sealing_keys = variable(SEALING_KEYS).map(PathBuf::from);
    let file = match &given.credentials {
        Some(path) => Some(("--credentials", path.to_owned())),
        None if given.token_file.is_some() || given.role.is_some() => None,
        None => variable(FILE_VARIABLE).map(|path| (FILE_VARIABLE, path.into())),
    };
    if let Some((source, path)) = file {
        let refused = |why: &dyn std::fmt::Display| Failure::usage(format!("{source}: {}: {why}", path.display()));
        let bytes = std::fs::read(&path).map_err(|error| refused(&error))?;
        let text = access_key::decode(&bytes).map_err(|error| refused(&error))?;
        let (id, secret) = access_key::parse(&text).ok_or_else(|| refused(&access_key::FORM))?;
        let secret = open_secret(secret, sealing_keys.as_deref()).map_err(|error| refused(&error))?;
        return Ok(Some(Credentials::new(id, Secret::new(secret))));
    }
    let role = given.role.clone().or_else(|| variable(ROLE_VARIABLE));
    if let Some(path) = given.token_file.clone().or_else(|| variable(TOKEN_VARIABLE).map(PathBuf::from)) {
        let missing = |error| Failure::usage(format!("cannot read the token file {}: {error}", path.display()));
        std::fs::metadata(&path).map_err(missing)?;
        return Ok(Some(Credentials::from_token_file(path, role)));
    }
    if role.is_some() {
        return Err(Failure::usage(format!(
            "a role (--role or {ROLE_VARIABLE}) requires a token: specify --token-file or {TOKEN_VARIABLE}"
        )));
    }
    if let Some((id, secret)) = variable(ID).zip(variable(SECRET)) {
        return Ok(Some(Credentials::new(id, Secret::new(secret))));
    }
    let of_node = variable(DATA_DIR).map(|dir| Path::new(&dir).join(OPERATOR_FILE));
    let Some(path) = of_node.or_else(|| dev_key::find(endpoints)) else { return Ok(None) };
    let key = std::fs::read_to_string(&path).ok().and_then(|text| access_key::parse(&text));
    let Some((id, secret)) = key else { return Ok(None) };
    let secret = open_secret(secret, sealing_keys.as_deref());
    let secret = secret.map_err(|error| Failure::usage(format!("{}: {error}", path.display())))?;
    Ok(Some(Credentials::new(id, Secret::new(secret))))
}
