//! The environment variables of `thalweg dev`. An empty one counts as unset.

use std::env;
use std::path::Path;

use clap::CommandFactory;
use thalweg_types::{trim_invisible, visible};

use super::EntryPoint;
use crate::output::tell;

/// The names of the variable with the streams; the first one that is set counts. The last is LocalStack's.
const OF_STREAMS: [&str; 3] = ["THALWEG_DEV_STREAM", "THALWEG_DEV_STREAMS", "KINESIS_INITIALIZE_STREAMS"];
/// Where set-ups for LocalStack mount the scripts that create their resources.
const INIT_SCRIPTS: [&str; 2] = ["/etc/localstack/init/ready.d", "/docker-entrypoint-initaws.d"];

fn value(name: &str) -> Option<String> {
    env::var_os(name).map(|value| trim_invisible(&value.to_string_lossy()).to_lowercase())
}

/// Kubernetes describes a service called `thalweg-dev` with `THALWEG_DEV_PORT=tcp://…`.
fn is_setting(value: &str) -> bool {
    !value.is_empty() && !value.starts_with("tcp://")
}

fn is_on(value: &str) -> bool {
    !["", "0", "false", "f", "no", "n", "off"].contains(&value)
}

/// The variable for a flag, unless its value is to be ignored.
pub(super) fn usable(name: &'static str) -> Option<&'static str> {
    value(name).is_none_or(|value| is_setting(&value)).then_some(name)
}

/// The variable for a flag without a value, unless it is off: then it must not conflict with another flag.
pub(super) fn switch(name: &'static str) -> Option<&'static str> {
    value(name).is_none_or(|value| is_on(&value)).then_some(name)
}

/// The variable for `--stream`.
pub(super) fn of_streams() -> &'static str {
    OF_STREAMS.into_iter().find(|name| value(name).is_some_and(|value| is_setting(&value))).unwrap_or(OF_STREAMS[0])
}

/// Whether the environment names the port of the cluster.
pub(super) fn has_port() -> bool {
    value("THALWEG_DEV_PORT").is_some_and(|value| is_setting(&value) && value != "0")
}

/// Whether the environment asks for a development cluster.
pub(super) fn is_enabled() -> bool {
    value("THALWEG_DEV").is_some_and(|value| is_on(&value))
}

/// Whether this process is to run `dev` although it has no command.
pub(crate) fn is_entry_point() -> bool {
    env::args_os().len() <= 1 && is_enabled()
}

/// Names what looks like a part of the set-up and has no effect.
pub(super) fn warn_of_unused() {
    let command = EntryPoint::command();
    for (name, _) in env::vars_os() {
        let name = name.to_string_lossy();
        let Some(key) = name.strip_prefix("THALWEG_DEV_") else { continue };
        let is_flag = command.get_arguments().any(|flag| flag.get_id().as_str().to_uppercase() == key);
        let is_by_kubernetes = key.starts_with("SERVICE_") || key.starts_with("PORT_");
        if !is_flag && !is_by_kubernetes && name != of_streams() {
            tell(&format!("warning: {} has no effect; `thalweg dev --help` lists the variables", visible(&name)));
        }
    }
    for folder in INIT_SCRIPTS.into_iter().filter(|folder| Path::new(folder).exists()) {
        tell(&format!("warning: the scripts in {folder} are not run; use THALWEG_DEV_STREAM or THALWEG_DEV_APPLY"));
    }
}
