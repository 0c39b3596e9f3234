//! Plans in files. A plan that once failed is kept as data, so that it still replays when the generator has changed.

use std::path::{Path, PathBuf};

use anyhow::Context;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::plan::Plan;

/// The content of a file.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Recorded {
    /// Why the plan failed.
    pub cause: String,
    /// The plan.
    pub plan: Plan,
}

impl Recorded {
    /// Reads a file.
    pub fn read(path: &Path) -> anyhow::Result<Recorded> {
        let read = || anyhow::Ok(serde_json::from_slice(&std::fs::read(path)?)?);
        read().with_context(|| format!("cannot read the plan in {}", path.display()))
    }

    /// JSON with one line for each field of the plan and for each event, which keeps a file short and easy to edit.
    pub fn to_text(&self) -> String {
        let Ok(Value::Object(mut plan)) = serde_json::to_value(&self.plan) else { unreachable!("a plan is a struct") };
        plan.remove("events");
        if let Some(Value::Object(features)) = plan.get_mut("features") {
            features.retain(|_, value| !(value.is_null() || *value == false || *value == 0));
        }
        let fields: String = plan.iter().map(|(name, value)| format!("  \"{name}\": {value},\n")).collect();
        let event = |event| format!("\n    {}", serde_json::to_string(event).expect("an event is plain data"));
        let events = Vec::from_iter(self.plan.events.iter().map(event)).join(",");
        format!("{{\"cause\": {},\n\"plan\": {{\n{fields}  \"events\": [{events}]\n}}}}\n", Value::from(&*self.cause))
    }
}

/// The files of plans directly in a folder, in the order of their names.
pub fn files_in(folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let list = || std::fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect::<std::io::Result<Vec<_>>>();
    let mut files = list().with_context(|| format!("cannot list the plans in {}", folder.display()))?;
    files.retain(|path| path.extension().is_some_and(|extension| extension == "json"));
    files.sort();
    Ok(files)
}
