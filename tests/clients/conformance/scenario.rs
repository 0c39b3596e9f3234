//! Scenario files.
//!
//! ```toml
//! about = "a worker is killed"
//! steps = [
//!   { agent = "first", do = "create_stream", id = "stream", shards = 4 },     # a command, as in README.md
//!   { await = "done", id = "stream" },                                        # an event of this command
//!   { fault = "kill_agent", agent = "first" },                                # see Fault
//! ]
//! ```
//! Commands without a `stream` concern the one of the play, and those without a `group` the group `readers`. An agent is
//! started with its first step. `other_language` lists agents that are of another language than the rest.

use std::path::Path;

use anyhow::{Context, ensure};
use serde::{Deserialize, Serialize};
use toml::{Table, Value};

/// A story that every language plays.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Scenario {
    /// The name of its file.
    #[serde(skip)]
    pub(crate) name: String,
    /// What it shows.
    pub(crate) about: String,
    /// Agents that are of another language than the rest.
    #[serde(default)]
    pub(crate) other_language: Vec<String>,
    pub(crate) steps: Vec<Step>,
}

/// One step. The next one begins when it has its result.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "Table")]
pub(crate) enum Step {
    Tell { agent: String, command: Command },
    Await(Await),
    Fault(Fault),
}

/// A command of an agent.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(tag = "do", rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum Command {
    CreateStream {
        id: String,
        #[serde(default)]
        stream: String,
        shards: u32,
    },
    CreateGroup {
        id: String,
        #[serde(default)]
        stream: String,
        #[serde(default = "readers")]
        group: String,
    },
    Produce {
        id: String,
        #[serde(default)]
        stream: String,
        keys: u64,
        records: u64,
        bytes: usize,
        #[serde(default)]
        pause_ms: u64,
    },
    Put {
        id: String,
        #[serde(default)]
        stream: String,
        key: String,
        bytes: usize,
    },
    Work {
        id: String,
        #[serde(default)]
        stream: String,
        #[serde(default = "readers")]
        group: String,
        #[serde(default)]
        member: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        queue: Option<QueueSettings>,
        #[serde(default)]
        handle_ms: u64,
        #[serde(default)]
        form: Form,
    },
    Stop {
        id: String,
    },
}

/// Makes a worker one of a queue, which has the name of its stream.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct QueueSettings {
    visibility_ms: u64,
    pub(crate) max_receives: u32,
    /// Of the worker; 0 for none.
    #[serde(default)]
    time_limit_ms: u64,
}

/// How a worker gives its records to the program. Each library has all of these forms.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Form {
    /// To a handler, concurrently for several shards.
    #[default]
    Shards,
    /// To a handler, concurrently for several partition keys.
    Keys,
    /// To a loop, one record after the other.
    Loop,
    /// To a handler, several records at once.
    Batches,
}

fn readers() -> String {
    "readers".to_owned()
}

impl Command {
    /// The command for a play, whose stream is `own`.
    pub(crate) fn with_stream(mut self, own: &str) -> Command {
        let (Command::CreateStream { stream, .. }
        | Command::CreateGroup { stream, .. }
        | Command::Produce { stream, .. }
        | Command::Put { stream, .. }
        | Command::Work { stream, .. }) = &mut self
        else {
            return self;
        };
        if stream.is_empty() {
            *stream = own.to_owned();
        }
        self
    }
}

/// Waits for events.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Await {
    /// `done`, `written`, `handled` or `error`; or `all_handled`: each written record was handled; or `drained`:
    /// each record of the queue is acknowledged or a dead letter.
    #[serde(rename = "await")]
    pub(crate) event: String,
    /// The id of the command.
    #[serde(default)]
    pub(crate) id: String,
    /// How many more of them than before this step; absent for at least one since the beginning.
    pub(crate) more: Option<usize>,
    /// What the `error` must have as `reason`, or what that of each dead letter of `drained` must contain.
    pub(crate) reason: Option<String>,
    /// What its message must contain.
    pub(crate) message: Option<String>,
    /// How many new dead letters `drained` must find.
    #[serde(default)]
    pub(crate) dead_letters: u64,
    /// An agent that `drained` starts again with its last command whenever it ends, as a supervisor does.
    pub(crate) restarting: Option<String>,
}

/// A fault, or a change of the stream, that agents must get over.
#[derive(Clone, Debug, Deserialize)]
#[serde(tag = "fault", rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum Fault {
    /// Sends SIGKILL. The agent is started anew with its next command.
    KillAgent {
        agent: String,
    },
    /// Suspends the process, with its connections open.
    PauseAgent {
        agent: String,
    },
    ContinueAgent {
        agent: String,
    },
    /// Kills the node that leads the first shard.
    KillNode {},
    /// Starts the killed node, and waits until it can serve.
    StartNode {},
    /// Splits and merges shards until the stream has this number.
    Reshard {
        shards: u32,
    },
}

impl TryFrom<Table> for Step {
    type Error = toml::de::Error;

    fn try_from(mut table: Table) -> Result<Step, toml::de::Error> {
        if table.contains_key("fault") {
            return Ok(Step::Fault(table.try_into()?));
        }
        if table.contains_key("await") {
            return Ok(Step::Await(table.try_into()?));
        }
        let agent = table.remove("agent").unwrap_or(Value::String("first".to_owned()));
        Ok(Step::Tell { agent: agent.try_into()?, command: table.try_into()? })
    }
}

impl Scenario {
    /// Whether other plays on the same cluster would notice.
    pub(crate) fn has_faults_of_nodes(&self) -> bool {
        self.steps.iter().any(|step| matches!(step, Step::Fault(Fault::KillNode {})))
    }

    /// Whether records may be delivered more than once.
    pub(crate) fn has_faults(&self) -> bool {
        self.steps.iter().any(|step| match step {
            Step::Fault(fault) => !matches!(fault, Fault::Reshard { .. }),
            Step::Await(what) => what.restarting.is_some(),
            Step::Tell { .. } => false,
        })
    }

    /// The settings of its queue, if its workers have one.
    pub(crate) fn queue(&self) -> Option<QueueSettings> {
        self.steps.iter().find_map(|step| match step {
            Step::Tell { command: Command::Work { queue, .. }, .. } => *queue,
            _ => None,
        })
    }

    /// Whether a worker handles several partition keys of a shard at a time.
    pub(crate) fn handles_by_key(&self) -> bool {
        let by_key = |step: &Step| matches!(step, Step::Tell { command: Command::Work { form: Form::Keys, .. }, .. });
        self.steps.iter().any(by_key)
    }
}

/// The scenarios that this run plays.
pub(crate) fn all() -> anyhow::Result<Vec<Scenario>> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("conformance/scenarios");
    let chosen = std::env::var("SCENARIOS").ok();
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        let name = path.file_stem().context("a file has a name")?.to_string_lossy().into_owned();
        if chosen.as_deref().is_none_or(|chosen| chosen.split(',').any(|one| one == name)) {
            let scenario: Scenario =
                toml::from_str(&std::fs::read_to_string(&path)?).with_context(|| path.display().to_string())?;
            found.push(Scenario { name, ..scenario });
        }
    }
    ensure!(!found.is_empty(), "no scenario was chosen");
    found.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(found)
}
