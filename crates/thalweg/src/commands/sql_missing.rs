//! `thalweg sql` in a binary that was built without it.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::Args;

use crate::exit::Failure;

const REMEDY: &str = "this binary has no SQL: use a release, or build with `--features sql` (`make dev SQL=1`)";

/// Any arguments, so that the answer is the same for all.
#[derive(Args, Debug)]
#[command(after_help = REMEDY)]
pub(crate) struct SqlArgs {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, hide = true)]
    _ignored: Vec<OsString>,
}

/// Says how to get the command.
pub(crate) async fn run(_: SqlArgs) -> anyhow::Result<ExitCode> {
    Err(Failure::usage(REMEDY).into())
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    #[test]
    fn the_help_succeeds_and_says_how_to_get_the_command() {
        let help = crate::cli::Cli::try_parse_from(["thalweg", "sql", "--help"]).unwrap_err();
        assert_eq!(help.exit_code(), 0);
        assert!(help.to_string().contains("this binary has no SQL"), "{help}");
    }
}
