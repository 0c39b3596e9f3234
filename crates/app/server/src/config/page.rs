//! The reference page of the settings, `docs/reference/settings.md`, made from their table for the test that compares them.

use std::fmt::Write;

use super::Setting;

const OPENING: &str = "\
# Settings of a node

Each setting of `thalweg server` can be given in three ways. A flag wins over an environment variable, and a variable over the file (`--config FILE`, in TOML). The node logs which variables replace another value of the file.

| setting `node_dead_after` | |
|---|---|
| flag | `--node-dead-after 10min` |
| environment variable | `THALWEG_NODE_DEAD_AFTER=10min` |
| file | `node_dead_after = \"10min\"` |

A key within a table, such as `tls.key`, is `--tls-key` and `THALWEG_TLS_KEY`. A duration needs its unit (`30s`, `1h 30min`). A size is a number of bytes, or has a unit (`64MiB`). `thalweg server --check` says whether a node can start with its settings.

The log goes to stderr, as JSON unless that is a terminal. `THALWEG_LOG` filters it, for example `warn` or `info,thalweg_raft=debug`; the default is `info`.

| setting | default | bound | meaning |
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
