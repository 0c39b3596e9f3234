//! Runs statements, and writes their rows to stdout or to a file.
//!
//! Holds: rows are written as they come, so that a result of any size needs little memory. A file is replaced only by a
//! complete result.

use std::fs::File;
use std::io::{IsTerminal, Write};
use std::path::{Path, PathBuf};

use anyhow::Context;
use thalweg_cli::args::Format;
use thalweg_cli::exit::Failure;
use thalweg_cli::output::{Listing, tell};
use thalweg_cli::sql::Form;
use thalweg_cli::{confirm, human, progress};
use thalweg_client::Client;
use thalweg_sql::output::{self, Writer};
use thalweg_sql::{Figures, Query, Session, SqlError};
use thalweg_types::visible;
use tokio::time::Instant;

/// A table is printed in parts of so many rows, each with its own widths.
const TABLE_ROWS: usize = 1_000;

pub(super) struct Runner {
    session: Session,
    client: Client,
    form: Form,
    to: Option<PathBuf>,
    tells_figures: bool,
}

impl Runner {
    pub(super) fn new(
        session: Session,
        client: Client,
        (form, to): (Option<Form>, Option<PathBuf>),
        tells_figures: bool,
    ) -> Result<Runner, Failure> {
        let is_terminal = to.is_none() && std::io::stdout().is_terminal();
        let ending = to.as_deref().and_then(Path::extension).map(|ending| ending.to_string_lossy().to_lowercase());
        let form = match (form, ending.as_deref()) {
            (Some(Form::Parquet), _) if is_terminal => {
                return Err(Failure::usage("cannot print Parquet to a terminal: add --to FILE"));
            }
            (Some(Form::Table), _) if to.is_some() => {
                return Err(Failure::usage("--to requires the output format json, csv or parquet"));
            }
            (Some(form), _) => form,
            (None, Some("csv")) => Form::Csv,
            (None, Some("parquet")) => Form::Parquet,
            (None, Some("json" | "jsonl" | "ndjson")) => Form::Json,
            (None, _) if to.is_some() => {
                return Err(Failure::usage(
                    "cannot determine the output format: use a --to file that ends in .json, .csv or .parquet, or \
                     add -o",
                ));
            }
            (None, _) if is_terminal => Form::Table,
            (None, _) => Form::Json,
        };
        Ok(Runner { session, client, form, to, tells_figures })
    }

    /// Runs the statements of a text, up to the first that fails.
    pub(super) async fn run(&self, text: &str) -> anyhow::Result<()> {
        let statements = Session::parse(text)?;
        if statements.is_empty() {
            return Err(Failure::usage("no statement was given: try \"SHOW TABLES\"").into());
        }
        if statements.len() > 1 && (self.to.is_some() || self.form == Form::Parquet) {
            return Err(Failure::usage("--to and Parquet output require exactly one statement").into());
        }
        for statement in statements {
            let began = Instant::now();
            let mut query = match self.waiting(self.session.run(statement.clone())).await {
                Err(SqlError::TooLarge { bytes, .. }) if std::io::stdin().is_terminal() => {
                    let question = format!(
                        "The query would read about {}; a condition on _time would reduce that. Type yes to continue: ",
                        human::bytes(bytes)
                    );
                    // On a thread of its own, so that Ctrl-C is noticed meanwhile.
                    tokio::task::spawn_blocking(move || confirm::by_word("run the query", &question, "yes", false))
                        .await??;
                    self.waiting(self.session.run_unlimited(statement)).await?
                }
                started => started?,
            };
            match (self.form, &self.to) {
                (Form::Table, _) => self.print_table(&mut query).await?,
                (_, None) => self.write(&mut query, &mut std::io::stdout()).await?,
                (_, Some(file)) => self.write_file(&mut query, file).await?,
            }
            self.tell_about(&query.figures()(), began);
        }
        Ok(())
    }

    async fn waiting<T>(&self, work: impl Future<Output = T>) -> T {
        let doing = || match self.session.figures() {
            Figures { bytes: 0, .. } => "working".to_owned(),
            read => format!("read {} of about {}", human::bytes(read.bytes), human::bytes(read.planned_bytes)),
        };
        let text = || match self.client.connection_trouble() {
            Some(trouble) => Some(format!("{}: {trouble}; retrying", doing())),
            None => std::io::stderr().is_terminal().then(doing),
        };
        progress::with_progress(text, work).await
    }

    async fn next(&self, query: &mut Query) -> Result<Option<output::RecordBatch>, SqlError> {
        self.waiting(query.next()).await
    }

    async fn print_table(&self, query: &mut Query) -> anyhow::Result<()> {
        let names: Vec<_> = query.schema().fields().iter().map(|field| visible(field.name()).to_string()).collect();
        let (mut listing, mut rows) = (Listing::new(&names), 0);
        while let Some(batch) = self.next(query).await? {
            for row in output::cells(&batch)? {
                if rows > 0 && rows % TABLE_ROWS == 0 {
                    std::mem::replace(&mut listing, Listing::new(&names)).print(Format::Table)?;
                }
                let lines =
                    |text: String| text.lines().map(|line| visible(line).to_string()).collect::<Vec<_>>().join("\n");
                listing.push(
                    row.into_iter().map(|cell| cell.map_or_else(|| "NULL".to_owned(), lines)).collect(),
                    ().into(),
                );
                rows += 1;
            }
        }
        Ok(listing.print(Format::Table)?)
    }

    async fn write(&self, query: &mut Query, to: &mut impl Write) -> anyhow::Result<()> {
        let mut writer = match self.form {
            Form::Csv => Writer::csv(&query.schema()),
            Form::Parquet => Writer::parquet(query.schema())?,
            Form::Json | Form::Table => Writer::json(),
        };
        while let Some(batch) = self.next(query).await? {
            to.write_all(&writer.write(&batch)?)?;
        }
        to.write_all(&writer.finish()?)?;
        Ok(to.flush()?)
    }

    async fn write_file(&self, query: &mut Query, file: &Path) -> anyhow::Result<()> {
        let cannot = || format!("cannot write `{}`", visible(&file.to_string_lossy()));
        // A device or a pipe must not be replaced.
        if file.metadata().is_ok_and(|known| !known.is_file()) {
            return self.write(query, &mut File::create(file).with_context(cannot)?).await;
        }
        let partial = Partial(file.with_added_extension(format!("{}.partial", std::process::id())));
        self.write(query, &mut File::create(&partial.0).with_context(cannot)?).await?;
        std::fs::rename(&partial.0, file).with_context(cannot)
    }

    fn tell_about(&self, figures: &Figures, began: Instant) {
        if self.tells_figures {
            let (seconds, Figures { records, bytes, .. }) = (began.elapsed().as_secs_f64(), figures);
            tell(&format!("read {records} records, {bytes} bytes, in {seconds:.3} s"));
        }
        figures.notices().iter().for_each(|notice| tell(notice));
    }
}

/// A file that is removed unless it has been renamed.
struct Partial(PathBuf);

impl Drop for Partial {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0);
    }
}
