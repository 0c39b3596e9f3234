//! Gives statements the meaning that they have in Postgres, where DataFusion would refuse them or answer otherwise.
//!
//! ```text
//!   syntax ──────► DataFusion plans ──► operands, ──► DataFusion coerces ──► subqueries, meaning ──► DataFusion optimizes
//!   (precedence,   (names, functions)   alternatives                         (numbers, times, order,
//!   joins, tuples)                                                           texts, conditions)
//! ```
//! Holds: the command, schedules and the listener have the same dialect. Instants have the zone UTC in their type, whatever the
//! [`Zone`] of the session; it counts only where a calendar is needed.

mod alternatives;
mod conditions;
mod epochs;
pub(crate) mod function;
mod functions;
mod headers;
mod joins;
pub(crate) mod literals;
mod meaning;
mod micros;
mod names;
mod numbers;
mod operands;
mod order;
mod patterns;
mod precedence;
mod subqueries;
pub(crate) mod syntax;
mod texts;
pub(crate) mod times;
mod tuples;
mod zone;

use std::sync::Arc;

use datafusion::error::{DataFusionError, Result};
use datafusion::execution::FunctionRegistry;
use datafusion::execution::context::{SessionContext, SessionState};
use datafusion::logical_expr::LogicalPlan;
use datafusion::sql::parser::Statement as Parsed;
use datafusion::sql::sqlparser::ast::Statement;

pub(crate) use headers::AttributeUse;
pub(crate) use zone::{SessionZone, Zone};

/// Adds the dialect to a session.
pub(crate) fn install(session: &mut SessionContext, zone: &SessionZone) -> Result<()> {
    functions::register(session, zone)?;
    session.register_expr_planner(Arc::new(operands::Operators))?;
    session.register_function_rewrite(Arc::new(operands::Comparisons(zone.clone())))?;
    session.register_function_rewrite(Arc::new(alternatives::Alternatives))?;
    session.add_analyzer_rule(Arc::new(subqueries::Subqueries));
    session.add_analyzer_rule(Arc::new(meaning::Meaning(zone.clone())));
    Ok(())
}

/// Plans a statement. Its columns get other names only if DataFusion cannot plan it with its own.
pub(crate) async fn plan(state: &SessionState, mut statement: Parsed, zone: &Zone) -> Result<LogicalPlan> {
    if let Some(tree) = tree_of(&mut statement) {
        syntax::rewrite(tree, zone)?;
    }
    let mut planned = state.statement_to_plan(statement.clone()).await;
    let cause = planned.as_ref().err().map(DataFusionError::find_root);
    if matches!(cause, Some(DataFusionError::Plan(_) | DataFusionError::SchemaError(..)))
        && tree_of(&mut statement).is_some_and(names::give)
    {
        planned = state.statement_to_plan(statement.clone()).await;
    }
    if planned.as_ref().map_or_else(names::is_clash, names::has_clashing_keys)
        && let Some(tree) = tree_of(&mut statement)
    {
        names::label_casts(tree);
        planned = state.statement_to_plan(statement).await;
    }
    alternatives::check_unions(planned?)
}

/// What a statement needs of the attributes of records.
pub(crate) fn attribute_use(statement: &mut Parsed) -> AttributeUse {
    tree_of(statement).map(headers::attribute_use).unwrap_or_default()
}

fn tree_of(statement: &mut Parsed) -> Option<&mut Statement> {
    match statement {
        Parsed::Explain(explain) => tree_of(&mut explain.statement),
        Parsed::Statement(statement) => Some(statement),
        _ => None,
    }
}
