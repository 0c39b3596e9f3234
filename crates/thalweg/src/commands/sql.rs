//! `thalweg sql`: hands the command over to the program `thalweg-sql`, so that a node does not contain DataFusion.
//!
//! With the feature `sql`, the command runs in this program: `cargo install` installs the programs of one package only.

#[cfg(not(feature = "sql"))]
mod hand_over;

#[cfg(not(feature = "sql"))]
pub(crate) use hand_over::run;
pub(crate) use thalweg_cli::sql::SqlArgs;
#[cfg(feature = "sql")]
pub(crate) use thalweg_sql_cli::run;
