//! Whether a change that deletes data may proceed: always, for one plan, after a question, or never.

use std::io::IsTerminal;

use sha2::{Digest, Sha256};
use thalweg_cli::confirm;
use thalweg_client::Client;

use crate::exit::Failure;

/// The options of commands whose plans may delete data.
#[derive(clap::Args, Debug)]
pub(crate) struct Consent {
    /// Do not ask for confirmation before deleting data
    #[arg(short, long)]
    yes: bool,
    /// Confirm only the losses of the plan with this ID, which the command prints with the plan
    #[arg(long, value_name = "ID", conflicts_with = "yes")]
    confirm_plan: Option<String>,
    /// Skip changes that would delete data, report them as drift, and make the others; for rollbacks
    #[arg(long, conflicts_with_all = ["yes", "confirm_plan"])]
    pub(crate) no_loss: bool,
    /// How to confirm a plan, with {} in place of its ID, for programs that run this command
    #[arg(long, value_name = "TEXT", env = "THALWEG_CONFIRM_HINT", hide = true)]
    confirm_hint: Option<String>,
}

impl Consent {
    /// Returns `Ok` if the plan `id` is confirmed. `change` and `question` are as for [`confirm::by_word`].
    pub(crate) fn require(&self, id: &str, change: &str, question: &str) -> anyhow::Result<()> {
        let cause = match self.confirm_plan.as_deref().map(str::trim) {
            Some(confirmed) if confirmed == id => return Ok(()),
            Some(_) => "the confirmation is for a different plan",
            None if self.yes || std::io::stdin().is_terminal() => {
                return confirm::by_word(change, question, "yes", self.yes);
            }
            None => "cannot ask for confirmation without a terminal",
        };
        let remedy = match &self.confirm_hint {
            Some(hint) => format!("to {change}, {}", hint.replace("{}", id)),
            None if self.confirm_plan.is_some() => format!("review this one, and use --confirm-plan {id} to {change}"),
            None => format!("add --yes to {change}, or --confirm-plan {id} to confirm only this plan"),
        };
        Err(Failure::usage(format!("{cause}: {remedy}")).into())
    }
}

/// Identifies these losses in this cluster. The prefix keeps YAML from reading an ID as a number.
pub(crate) async fn plan_id(client: &Client, losses: &str) -> anyhow::Result<String> {
    let cluster = client.cluster().describe().await?.cluster_id;
    let digest = Sha256::digest(format!("{cluster}\n{losses}").as_bytes());
    let number = digest.iter().take(6).fold(0_u64, |number, byte| (number << 8) | u64::from(*byte));
    Ok(format!("plan-{number:012x}"))
}
