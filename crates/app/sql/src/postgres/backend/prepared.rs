//! The extended protocol: statements that are parsed once, and planned anew with each set of values.

use std::sync::Arc;

use datafusion::logical_expr::LogicalPlan;
use datafusion::sql::sqlparser::ast::Statement;
use datafusion_postgres::pgwire::api::Type;
use datafusion_postgres::pgwire::api::portal::Format;
use datafusion_postgres::pgwire::error::PgWireResult;
use datafusion_postgres::pgwire::messages::PgWireBackendMessage as Message;
use datafusion_postgres::pgwire::messages::data::{NoData, ParameterDescription};
use datafusion_postgres::pgwire::messages::extendedquery::{
    Bind, BindComplete, Close, CloseComplete, Describe, Parse, ParseComplete, TARGET_TYPE_BYTE_STATEMENT,
};
use futures::SinkExt;
use parking_lot::Mutex;

use super::{Backend, Portal, UNNAMED, Work};
use crate::SqlError;
use crate::dialect::syntax::fill;
use crate::postgres::command::{self, Command};
use crate::postgres::cursor::{Out, description};
use crate::postgres::errors::{NO_STATEMENT, PROTOCOL_VIOLATION, changed_columns, error, refusal};
use crate::postgres::parameters;
use crate::postgres::types::{self, Columns};

const PREPARED_MAX: usize = 10_000;

pub(super) struct Prepared {
    /// `None` for an empty text.
    statement: Option<Statement>,
    /// `None` for those that are neither declared nor inferred yet.
    parameters: Mutex<Vec<Option<Type>>>,
    /// The columns that the client was last told.
    described: Mutex<Option<Columns>>,
}

impl Prepared {
    /// Refuses rows that the client would read with other types.
    pub(super) fn check_columns(&self, columns: &Columns) -> PgWireResult<()> {
        let kinds = |columns: &Columns| columns.iter().map(|column| column.datatype().oid()).collect::<Vec<_>>();
        let is_same = self.described.lock().as_ref().is_none_or(|described| kinds(described) == kinds(columns));
        if is_same { Ok(()) } else { Err(changed_columns()) }
    }

    fn parameter_types(&self) -> Vec<Type> {
        self.parameters.lock().iter().map(|kind| kind.clone().unwrap_or(Type::TEXT)).collect()
    }

    /// Its command without values.
    fn unbound(&self) -> PgWireResult<Option<Command>> {
        let Some(mut statement) = self.statement.clone() else { return Ok(None) };
        let kinds = self.parameters.lock().clone();
        let unbound = kinds.iter().enumerate().map(|(nth, kind)| parameters::unbound(nth, kind.as_ref()));
        fill(&mut statement, &unbound.collect::<Vec<_>>());
        Command::of(statement).map(Some)
    }
}

fn format(codes: &[i16]) -> Format {
    match codes {
        [] => Format::UnifiedText,
        [code] => Format::from(*code),
        _ => Format::Individual(codes.to_vec()),
    }
}

impl Backend {
    pub(in crate::postgres) async fn parse(&mut self, message: Parse, out: &mut Out<'_>) -> PgWireResult<()> {
        let mut statements = command::parse(&message.query)?;
        let mut statement = statements.pop();
        if !statements.is_empty() {
            return Err(refusal(SqlError::invalid("cannot prepare several statements at once: send them one by one")));
        }
        if self.prepared.len() >= PREPARED_MAX && message.name.is_some() {
            let text = format!(
                "the connection already has the maximum of {PREPARED_MAX} prepared statements: DEALLOCATE some"
            );
            return Err(refusal(SqlError::Limit(text)));
        }
        let declared = message.type_oids.iter().map(|oid| Type::from_oid(*oid).filter(|kind| *kind != Type::UNKNOWN));
        let mut kinds: Vec<_> = declared.collect();
        kinds.resize(statement.as_mut().map_or(0, parameters::prepare).max(kinds.len()), None);
        let prepared = Prepared { statement, parameters: Mutex::new(kinds), described: Mutex::default() };
        self.prepared.insert(message.name.unwrap_or_default(), Arc::new(prepared));
        out.feed(Message::ParseComplete(ParseComplete::new())).await
    }

    pub(in crate::postgres) async fn bind(&mut self, message: Bind, out: &mut Out<'_>) -> PgWireResult<()> {
        let prepared = self.statement(message.statement_name.as_deref().unwrap_or(UNNAMED))?;
        let known = prepared.parameters.lock().clone();
        if message.parameters.len() != known.len()
            || ![0, 1, known.len()].contains(&message.parameter_format_codes.len())
        {
            return Err(error(
                PROTOCOL_VIOLATION,
                format!(
                    "wrong number of parameters or parameter formats: the statement takes {} parameters",
                    known.len()
                ),
            ));
        }
        let formats = format(&message.parameter_format_codes);
        let lacks_type = (0..known.len()).any(|nth| {
            let value = message.parameters[nth].as_ref().filter(|_| known[nth].is_none());
            value.is_some_and(|value| formats.is_binary(nth) || !parameters::is_plain_text(value))
        });
        if lacks_type {
            // Some statements can be planned only with their values, which then are texts. Others fail when they run.
            let _ = self.infer(&prepared).await;
        }
        let kinds = prepared.parameter_types();
        let constant =
            |nth: usize| parameters::constant(message.parameters[nth].as_ref(), &kinds[nth], formats.is_binary(nth));
        let values = (0..kinds.len()).map(constant).collect::<PgWireResult<Vec<_>>>()?;
        let mut statement = prepared.statement.clone();
        fill(&mut statement, &values);
        let work = statement.map(Command::of).transpose()?.map_or(Work::Empty, Work::Waiting);
        let portal = Portal {
            work,
            format: format(&message.result_column_format_codes),
            prepared: Some(prepared),
            is_held: false,
        };
        self.open(message.portal_name.as_deref().unwrap_or(UNNAMED), portal)?;
        out.feed(Message::BindComplete(BindComplete::new())).await
    }

    pub(in crate::postgres) async fn describe(&mut self, message: Describe, out: &mut Out<'_>) -> PgWireResult<()> {
        let name = message.name.as_deref().unwrap_or(UNNAMED);
        let (columns, prepared) = if message.target_type == TARGET_TYPE_BYTE_STATEMENT {
            let prepared = self.statement(name)?;
            let columns = self.columns_of_statement(&prepared).await?;
            let oids = prepared.parameter_types().iter().map(Type::oid).collect();
            out.feed(Message::ParameterDescription(ParameterDescription::new(oids))).await?;
            (columns, Some(prepared))
        } else {
            (self.start(name).await?, self.portal(name)?.prepared.take())
        };
        if let Some(prepared) = prepared {
            prepared.described.lock().clone_from(&columns);
        }
        out.feed(columns.as_ref().map_or(Message::NoData(NoData::new()), description)).await
    }

    pub(in crate::postgres) async fn close(&mut self, message: Close, out: &mut Out<'_>) -> PgWireResult<()> {
        let name = message.name.as_deref().unwrap_or(UNNAMED);
        if message.target_type == TARGET_TYPE_BYTE_STATEMENT {
            self.prepared.remove(name);
        } else {
            self.portals.remove(name);
        }
        out.feed(Message::CloseComplete(CloseComplete::new())).await
    }

    fn statement(&self, name: &str) -> PgWireResult<Arc<Prepared>> {
        self.prepared
            .get(name)
            .cloned()
            .ok_or_else(|| error(NO_STATEMENT, format!("prepared statement `{name}` does not exist")))
    }

    /// Plans the query of a statement without values, and notes the types of its parameters.
    async fn infer(&mut self, prepared: &Prepared) -> PgWireResult<Option<LogicalPlan>> {
        let query = match prepared.unbound()? {
            Some(Command::Declare { query, .. }) => Some(*query),
            Some(command) => self.query_of(&command)?,
            None => None,
        };
        let Some(query) = query else { return Ok(None) };
        let query = self.for_session(query)?;
        let plan = self.session.coerced(self.session.plan(query).await.map_err(refusal)?);
        let mut inferred = parameters::inferred(&plan)?;
        let mut kinds = prepared.parameters.lock();
        for (number, kind) in (1..).zip(kinds.iter_mut()) {
            kind.get_or_insert(inferred.remove(&format!("${number}")).unwrap_or(Type::TEXT));
        }
        Ok(Some(plan))
    }

    async fn columns_of_statement(&mut self, prepared: &Prepared) -> PgWireResult<Option<Columns>> {
        let plan = self.infer(prepared).await?;
        match (prepared.unbound()?, plan) {
            (Some(Command::Fetch { name, .. }), _) => self.columns_of_cursor(&name, &Format::UnifiedText).map(Some),
            (Some(Command::Declare { .. }), _) | (_, None) => Ok(None),
            (_, Some(plan)) => {
                types::columns(plan.schema().as_arrow(), &Format::UnifiedText, self.settings.format_options()).map(Some)
            }
        }
    }
}
