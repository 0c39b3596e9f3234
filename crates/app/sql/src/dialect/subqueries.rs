//! Rewrites or refuses the subqueries that DataFusion would turn into joins with other rows.
//!
//! Its joins know no null as the result of `IN`, but for a plain `WHERE x NOT IN (…)`. And it moves the conditions on the
//! outer row out of a subquery, also past the steps whose results depend on them.

use std::sync::Arc;

use datafusion::arrow::array::{AsArray, BooleanArray};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::expr::InSubquery;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    Distinct, Expr, LogicalPlan, LogicalPlanBuilder, Operator, SkipType, binary_expr, exists, lit, scalar_subquery,
};
use datafusion::optimizer::AnalyzerRule;

use super::function::Function;
use crate::SqlError;

#[derive(Debug)]
pub(super) struct Subqueries;

/// Where an expression stands.
#[derive(Clone, Copy, PartialEq)]
enum Place {
    /// In a filter, below nothing but `AND`.
    Required,
    /// In a filter, below `AND` and `OR`. Null has the effect of false here too.
    Alternative,
    Value,
}

impl AnalyzerRule for Subqueries {
    fn name(&self) -> &str {
        "postgres_subqueries"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let rewritten = plan.transform_up_with_subqueries(|node| {
            let names = NamePreserver::new(&node);
            let place = if matches!(node, LogicalPlan::Filter(_)) { Place::Required } else { Place::Value };
            node.map_expressions(|whole| {
                if !whole.exists(|part| Ok(rows_of(part).is_some()))? {
                    return Ok(Transformed::no(whole));
                }
                let name = names.save(&whole);
                Ok(Transformed::yes(name.restore(rewrite(whole, place)?)))
            })
        });
        Ok(rewritten?.data)
    }
}

fn rows_of(expression: &Expr) -> Option<&Arc<LogicalPlan>> {
    match expression {
        Expr::Exists(it) => Some(&it.subquery.subquery),
        Expr::InSubquery(it) => Some(&it.subquery.subquery),
        Expr::SetComparison(it) => Some(&it.subquery.subquery),
        Expr::ScalarSubquery(it) => Some(&it.subquery),
        _ => None,
    }
}

fn is_correlated(rows: &LogicalPlan) -> bool {
    !rows.all_out_ref_exprs().is_empty()
}

fn rewrite(expression: Expr, place: Place) -> Result<Expr> {
    let within = match &expression {
        Expr::BinaryExpr(it) if it.op == Operator::And => place,
        Expr::BinaryExpr(it) if it.op == Operator::Or && place != Place::Value => Place::Alternative,
        _ => Place::Value,
    };
    let expression = expression.map_children(|part| rewrite(part, within).map(Transformed::yes))?.data;
    let expression = as_scalar(&expression)?.unwrap_or(expression);
    check(&expression)?;
    let Expr::InSubquery(test) = expression else { return Ok(expression) };
    let is_right = match test.negated {
        true => place == Place::Required && test.expr.any_column_refs() && !is_correlated(&test.subquery.subquery),
        false => place != Place::Value,
    };
    if is_right { Ok(Expr::InSubquery(test)) } else { with_nulls(test) }
}

fn below_projections(rows: &LogicalPlan) -> &LogicalPlan {
    match rows {
        LogicalPlan::Projection(projection) => below_projections(&projection.input),
        other => other,
    }
}

/// Whether a step makes one row, also from none.
fn is_total(step: &LogicalPlan) -> bool {
    matches!(step, LogicalPlan::Aggregate(aggregate) if aggregate.group_expr.is_empty())
}

fn negated_if(is_negated: bool, condition: Expr) -> Expr {
    if is_negated { !condition } else { condition }
}

/// A test of a correlated total as a scalar subquery, for which DataFusion keeps the total of no rows.
fn as_scalar(test: &Expr) -> Result<Option<Expr>> {
    let Some(rows) = rows_of(test).filter(|rows| is_correlated(rows)) else { return Ok(None) };
    let compared = |value: &Expr, operator| binary_expr(value.clone(), operator, scalar_subquery(rows.clone()));
    Ok(match (test, below_projections(rows)) {
        (Expr::Exists(it), LogicalPlan::Filter(having)) if is_total(&having.input) => {
            let holds =
                LogicalPlanBuilder::from(having.input.clone()).project([having.predicate.clone().alias("holds")])?;
            Some(negated_if(it.negated, scalar_subquery(holds.build()?.into()).is_true()))
        }
        (_, last) if !is_total(last) => None,
        (Expr::Exists(it), _) => Some(lit(!it.negated)),
        (Expr::InSubquery(it), _) => Some(negated_if(it.negated, compared(&it.expr, Operator::Eq))),
        _ => None,
    })
}

fn check(expression: &Expr) -> Result<()> {
    let Some(rows) = rows_of(expression).filter(|rows| is_correlated(rows)) else { return Ok(()) };
    let rows = match (expression, &**rows) {
        (Expr::Exists(_), LogicalPlan::Limit(limit)) if matches!(limit.get_skip_type()?, SkipType::Literal(0)) => {
            &limit.input
        }
        _ => rows,
    };
    let needs_all_rows = |step: &LogicalPlan| match step {
        LogicalPlan::Window(_) | LogicalPlan::Distinct(Distinct::On(_)) => true,
        _ if matches!(expression, Expr::ScalarSubquery(_)) => false,
        _ => matches!(step, LogicalPlan::Limit(_)) || is_total(step),
    };
    if rows.exists(|step| Ok(needs_all_rows(step) && is_correlated(step)))? {
        let why = "this correlated subquery is not supported, because it uses LIMIT, OFFSET, DISTINCT ON, a window \
             function or an aggregate: use a join, or compare with (SELECT count(*) …)";
        return Err(SqlError::invalid(why).into());
    }
    Ok(())
}

/// Without a match, `IN` is null if a row is null, or if the value is null and there is a row.
fn with_nulls(test: InSubquery) -> Result<Expr> {
    let rows = LogicalPlanBuilder::from(test.subquery.subquery.clone());
    let Some(column) = rows.schema().iter().next().map(Expr::from) else { return Ok(Expr::InSubquery(test)) };
    let has_any = |rows: LogicalPlanBuilder| -> Result<Expr> {
        let enough = if is_correlated(rows.plan()) { rows } else { rows.limit(0, Some(1))? };
        Ok(exists(enough.build()?.into()))
    };
    let has_null = has_any(rows.clone().filter(column.is_null())?)?;
    let is_unknown = has_null.or(test.expr.clone().is_null().and(has_any(rows)?));
    let result = Function::new("found_or_unknown", DataType::Boolean, |values| {
        let pairs = values[0].as_boolean().iter().zip(values[1].as_boolean());
        let results = pairs.map(|(found, unknown)| found.filter(|found| *found || unknown == Some(false)));
        Ok(Arc::new(results.collect::<BooleanArray>()))
    });
    Ok(negated_if(test.negated, result.call([Expr::InSubquery(InSubquery { negated: false, ..test }), is_unknown])))
}
