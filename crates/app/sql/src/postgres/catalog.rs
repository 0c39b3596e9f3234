//! What tools ask about the server and its tables: `pg_catalog`, `information_schema`, and the functions beside them.
//!
//! `datafusion-pg-catalog` has the tables. [`views`] adds what they lack, and [`absent`] answers for what Thalweg does not have.
//!
//! Holds: in a statement that reads a stream, only the names of these tables and functions are rewritten.

mod absent;
mod views;

use std::ops::ControlFlow;

use datafusion::prelude::SessionContext;
use datafusion::sql::sqlparser::ast::{Expr, Ident, Select, SelectItem, Statement, TableFactor, VisitMut, VisitorMut};
use datafusion_postgres::datafusion_pg_catalog::pg_catalog::context::EmptyContextProvider;
use datafusion_postgres::datafusion_pg_catalog::setup_pg_catalog;
use datafusion_postgres::datafusion_pg_catalog::sql::rules::{self, SqlStatementRewriteRule};
use datafusion_postgres::pgwire::error::{PgWireError, PgWireResult};

use super::errors::{NOT_SUPPORTED, error};
use super::settings::{SERVER_VERSION, Settings};
use crate::SqlError;
use crate::dialect::literals::{text, text_of};
use crate::dialect::syntax::{call, derived, folded, path, placeholder, query, template};
use crate::session::DATABASE;

const SCHEMAS: [&str; 2] = ["pg_catalog", "information_schema"];

pub(super) fn install(session: &SessionContext) -> Result<(), SqlError> {
    setup_pg_catalog(session, DATABASE, EmptyContextProvider).map_err(|error| *error)?;
    views::register_functions(session);
    Ok(())
}

pub(super) fn rewrite(statement: Statement, settings: &Settings, user: &str) -> PgWireResult<Statement> {
    let spellings: [&dyn SqlStatementRewriteRule; 3] =
        [&rules::PrependUnqualifiedPgTableName, &rules::StripCallableQualifier, &rules::RewritePgCatalogOperator];
    let mut statement = spellings.iter().fold(statement, |statement, rule| rule.rewrite(statement));
    absent::prune(&mut statement);
    match statement.visit(&mut Resolver { settings, user }) {
        ControlFlow::Continue(()) => Ok(rules::RewriteRegCastToSubquery::new().rewrite(statement)),
        ControlFlow::Break(refused) => Err(refused),
    }
}

/// The query for `SHOW` of one setting, or of all.
pub(super) fn show(name: Option<&str>, settings: &Settings) -> PgWireResult<Statement> {
    let Some(name) = name else {
        return Ok(Statement::Query(query("SELECT name, setting FROM pg_settings ORDER BY 1", &[])));
    };
    let (name, value) = settings.get(name)?;
    Ok(Statement::Query(query(&format!("SELECT $1 AS \"{}\"", name.replace('"', "")), &[text(value)])))
}

/// Puts values in the place of the functions about the connection, and views in the place of their names.
struct Resolver<'a> {
    settings: &'a Settings,
    user: &'a str,
}

impl Resolver<'_> {
    /// The name of such a function, and its value.
    fn function(&self, expression: &Expr) -> Option<(String, PgWireResult<Expr>)> {
        let (name, arguments) = match expression {
            Expr::Identifier(name) if name.quote_style.is_none() && folded(name) == "current_schema" => {
                (folded(name), Vec::new())
            }
            _ => call(expression)?,
        };
        let value = match (&*name, &arguments[..]) {
            ("version", []) => Ok(text(format!("PostgreSQL {SERVER_VERSION} (Thalweg {})", env!("CARGO_PKG_VERSION")))),
            ("current_user" | "session_user" | "user", []) => Ok(text(self.user)),
            ("current_catalog" | "current_database", []) => Ok(text(DATABASE)),
            ("current_schema", []) => Ok(text("public")),
            ("current_setting", [name]) => self.setting(name, false),
            ("current_setting", [name, may_lack]) => self.setting(name, may_lack.to_string() == "true"),
            ("col_description" | "obj_description" | "shobj_description", _) => Ok(template("NULL::text", [])),
            ("pg_type_is_visible" | "pg_function_is_visible" | "pg_collation_is_visible", [_]) => {
                Ok(template("true", []))
            }
            ("pg_is_in_recovery", []) => Ok(template("false", [])),
            ("to_regtype", [name]) => Ok(template("$1::regtype", [uncast(name).clone()])),
            ("to_regclass", [name]) => Ok(template("$1::regclass", [uncast(name).clone()])),
            _ => return None,
        };
        Some((name, value))
    }

    fn setting(&self, name: &Expr, may_lack: bool) -> PgWireResult<Expr> {
        match text_of(uncast(name)).map(|name| self.settings.get(name)) {
            Some(Err(_)) if may_lack => Ok(template("NULL::text", [])),
            Some(found) => Ok(text(found?.1)),
            // The statement is only described.
            None if placeholder(uncast(name)).is_some() => Ok(template("$1::text", [name.clone()])),
            None => Err(error(NOT_SUPPORTED, "current_setting() requires a constant: join pg_settings instead")),
        }
    }
}

fn uncast(expression: &Expr) -> &Expr {
    match expression {
        Expr::Cast { expr, .. } | Expr::Nested(expr) => uncast(expr),
        other => other,
    }
}

impl VisitorMut for Resolver<'_> {
    type Break = PgWireError;

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<PgWireError> {
        for item in &mut select.projection {
            if let SelectItem::UnnamedExpr(expression) = item
                && let Some((name, _)) = self.function(expression)
            {
                *item = SelectItem::ExprWithAlias { expr: expression.clone(), alias: Ident::new(name) };
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expression: &mut Expr) -> ControlFlow<PgWireError> {
        // A view has an alias, and so no schema.
        if let Expr::CompoundIdentifier(parts) = expression
            && parts.len() == 3
            && SCHEMAS.contains(&&*folded(&parts[0]))
        {
            parts.remove(0);
        }
        match self.function(expression) {
            Some((_, Ok(value))) => *expression = value,
            Some((_, Err(refused))) => return ControlFlow::Break(refused),
            None => {}
        }
        ControlFlow::Continue(())
    }

    fn post_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<PgWireError> {
        if let TableFactor::Table { name, alias, args: None, .. } = table
            && let Some((schema, name)) = path(name).split_once('.')
            && let Some(view) = views::of(schema, name, self.settings)
        {
            *table = derived(view, alias.take(), name);
        }
        ControlFlow::Continue(())
    }
}
