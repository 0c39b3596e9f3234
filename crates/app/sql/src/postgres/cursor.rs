//! The rows of a query that are still to be sent.

use datafusion::arrow::array::RecordBatch;
use datafusion_postgres::pgwire::api::portal::Format;
use datafusion_postgres::pgwire::error::{PgWireError, PgWireResult};
use datafusion_postgres::pgwire::messages::PgWireBackendMessage;
use datafusion_postgres::pgwire::messages::data::RowDescription;
use futures::{Sink, SinkExt};

use super::errors::{NO_CURSOR, error, refusal, warning};
use super::settings::Settings;
use super::types::{self, Columns};
use crate::Query;

/// So many rows are in memory in Postgres' encoding at once.
const ENCODED_ROWS_MAX: usize = 256;

/// Where the messages for the client go.
pub(super) type Out<'a> = dyn Sink<PgWireBackendMessage, Error = PgWireError> + Unpin + Send + 'a;

pub(super) struct Cursor {
    /// `None` after its last batch.
    query: Option<Query>,
    unsent: RecordBatch,
    /// After an error or a cancellation, the rest of the rows would look like all of them.
    is_broken: bool,
    /// Whether the client knows that rows do not fit.
    is_warned: bool,
}

impl Cursor {
    pub(super) fn new(query: Query) -> Cursor {
        Cursor {
            unsent: RecordBatch::new_empty(query.schema()),
            query: Some(query),
            is_broken: false,
            is_warned: false,
        }
    }

    pub(super) fn columns(&self, format: &Format, settings: &Settings) -> PgWireResult<Columns> {
        types::columns(self.unsent.schema_ref(), format, settings.format_options())
    }

    /// Sends the next rows and the notices about them. Returns how many rows it were.
    pub(super) async fn send(
        &mut self,
        rows_max: usize,
        columns: &Columns,
        settings: &Settings,
        out: &mut Out<'_>,
    ) -> PgWireResult<usize> {
        if std::mem::replace(&mut self.is_broken, true) {
            return Err(error(NO_CURSOR, "the query of this cursor has failed: run it again"));
        }
        let zone = settings.zone();
        let figures = self.query.as_ref().map(Query::figures);
        let mut sent = 0;
        while sent < rows_max
            && let Some(rows) = self.next((rows_max - sent).min(ENCODED_ROWS_MAX)).await?
        {
            for row in types::encode(&rows, columns, &zone)? {
                out.feed(PgWireBackendMessage::DataRow(row)).await?;
            }
            sent += rows.num_rows();
        }
        // A client may never ask for the last row, so it is also told the first figures.
        if settings.wants_warnings() && (!self.is_warned || self.query.is_none()) {
            for notice in figures.map(|figures| figures().notices()).unwrap_or_default() {
                self.is_warned = true;
                out.feed(warning(notice)).await?;
            }
        }
        self.is_broken = false;
        Ok(sent)
    }

    async fn next(&mut self, rows_max: usize) -> PgWireResult<Option<RecordBatch>> {
        while self.unsent.num_rows() == 0 {
            let Some(query) = &mut self.query else { return Ok(None) };
            match query.next().await.map_err(refusal)? {
                Some(batch) => self.unsent = batch,
                None => self.query = None,
            }
        }
        let rows = self.unsent.slice(0, rows_max.min(self.unsent.num_rows()));
        self.unsent = self.unsent.slice(rows.num_rows(), self.unsent.num_rows() - rows.num_rows());
        Ok(Some(rows))
    }
}

pub(super) fn description(columns: &Columns) -> PgWireBackendMessage {
    PgWireBackendMessage::RowDescription(RowDescription::new(columns.iter().map(Into::into).collect()))
}
