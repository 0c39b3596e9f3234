//! The reference page of the settings, `docs/reference/settings.md`, made from their table for the test that compares them.

use std::fmt::Write;

use super::Setting;

const OPENING: &str = "\
# Settings of a node

You can specify each setting of `thalweg server` as a flag, as an environment variable, or in a TOML configuration file (`--config FILE`). Flags override environment variables, and environment variables override the file. The node logs a warning when a variable overrides a different value in the file.

| setting `node_dead_after` | |
|---|---|
| flag | `--node-dead-after 10min` |
| environment variable | `THALWEG_NODE_DEAD_AFTER=10min` |
| file | `node_dead_after = \"10min\"` |

A setting inside a TOML table, such as `tls.key`, becomes `--tls-key` and `THALWEG_TLS_KEY`. Durations require a unit (`30s`, `1h 30min`). Sizes are in bytes unless they have a unit (`64MiB`). To validate the settings without starting the node, run `thalweg server --check`.

The node logs to stderr, in JSON format unless stderr is a terminal. Set the log filter with `THALWEG_LOG`, for example `warn` or `info,thalweg_raft=debug`. The default is `info`.

| setting | default | allowed values | description |
|---|---|---|---|
";

/// The text of `docs/reference/settings.md`.
pub(super) fn page() -> String {
    let mut page = OPENING.to_owned();
    for Setting { key, default, bound, about, placeholder, .. } in Setting::all() {
        let default = default.as_ref().map_or_else(String::new, |default| format!("`{default}`"));
        let words = placeholder.contains('|').then(|| placeholder.replace('|', "`, `"));
        let bound = bound.clone().or(words.map(|words| format!("`{words}`"))).unwrap_or_default();
        writeln!(page, "| `{key}` | {default} | {bound} | {about} |").expect("writing to a String does not fail");
    }
    page
}
