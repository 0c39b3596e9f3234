//! Replaces the operations of a plan that DataFusion computes otherwise than Postgres.
//!
//! Holds: it runs when all casts are explicit, and changes neither the name nor the type of a column.

use std::mem::take;
use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::functions::expr_fn::now;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{
    Distinct, Expr, ExprSchemable, Like, LogicalPlan, Operator, Projection, SortExpr, binary_expr, cast, lit, when,
};
use datafusion::optimizer::AnalyzerRule;

use super::function::{Function, constant_text};
use super::times::{self, Moment, is_instant, is_local, is_span};
use super::{SessionZone, Zone, conditions, epochs, micros, numbers, operands, order, patterns, texts};

/// The functions that take the calendar from the zone in the type of their argument.
const CALENDAR_FUNCTIONS: [&str; 7] =
    ["date_trunc", "date_part", "to_local_time", "to_date", "to_time", "generate_series", "range"];

#[derive(Debug)]
pub(super) struct Meaning(pub(super) SessionZone);

impl AnalyzerRule for Meaning {
    fn name(&self) -> &str {
        "postgres_meaning"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let zone = self.0.get();
        let rewritten = plan.transform_up_with_subqueries(|node| {
            Scope { schema: merge_schema(&node.inputs()), zone: &zone }.node(node).map(Transformed::yes)
        });
        Ok(rewritten?.data)
    }
}

/// What the expressions of one node of a plan see.
struct Scope<'a> {
    schema: DFSchema,
    zone: &'a Zone,
}

impl Scope<'_> {
    fn kind(&self, value: &Expr) -> Result<DataType> {
        value.get_type(&self.schema)
    }

    fn node(&self, node: LogicalPlan) -> Result<LogicalPlan> {
        let names = NamePreserver::new(&node);
        let rewritten = node.map_expressions(|whole| {
            let name = names.save(&whole);
            let whole =
                whole.transform_up(|mut part| Ok(Transformed::yes(self.expression(&mut part)?.unwrap_or(part))))?;
            Ok(whole.update_data(|whole| name.restore(whole)))
        })?;
        let mut node = rewritten.data;
        match &mut node {
            LogicalPlan::Sort(sort) => self.sort(&mut sort.expr)?,
            LogicalPlan::Distinct(Distinct::On(on)) => {
                self.sort(on.sort_expr.iter_mut().flatten().skip(on.on_expr.len()))?
            }
            _ => {}
        }
        self.aggregates(node)
    }

    /// Changes an expression in place, or returns its replacement.
    fn expression(&self, expression: &mut Expr) -> Result<Option<Expr>> {
        self.comparison(expression)?;
        conditions::protect(expression, &self.schema)?;
        match expression {
            Expr::BinaryExpr(it) if it.op.is_numerical_operators() => {
                return self.arithmetic(&mut it.left, it.op, &mut it.right);
            }
            Expr::Negative(value) if self.kind(value)?.is_signed_integer() => {
                return Ok(Some(numbers::negation(self.kind(value)?).call([take(&mut **value)])));
            }
            Expr::Cast(it) => return self.cast(&mut it.expr, it.field.data_type(), false),
            Expr::TryCast(it) => return self.cast(&mut it.expr, it.field.data_type(), true),
            Expr::ScalarFunction(call) if matches!(call.name(), "array_element" | "array_slice") => {
                call.args.iter_mut().skip(1).try_for_each(subscript)?
            }
            Expr::ScalarFunction(call) if call.name() == "regexp_replace" && call.args.len() > 2 => {
                let given = take(&mut call.args[2]);
                let kind = self.kind(&given)?;
                call.args[2] = cast(Function::of_text("replacement", texts::replacement).call([given]), kind);
            }
            Expr::ScalarFunction(call) => return self.call(call),
            Expr::Like(like) if like.escape_char.is_some() => {
                self.pattern(like, "like_pattern", texts::like_pattern)?
            }
            Expr::SimilarTo(like) => self.pattern(like, "similar_pattern", texts::similar_pattern)?,
            Expr::AggregateFunction(call) if !call.params.distinct => self.sort(&mut call.params.order_by)?,
            Expr::WindowFunction(call) => self.sort(&mut call.params.order_by)?,
            _ => {}
        }
        Ok(None)
    }

    fn sort<'s>(&self, keys: impl IntoIterator<Item = &'s mut SortExpr>) -> Result<()> {
        for SortExpr { expr, .. } in keys {
            let kind = self.kind(expr)?;
            if order::needs_key(expr, &kind) {
                *expr = order::key(take(expr), &kind, self.zone);
            }
        }
        Ok(())
    }

    fn comparison(&self, expression: &mut Expr) -> Result<()> {
        use Operator::{Gt, GtEq, Lt, LtEq};
        let is_ordering = matches!(expression, Expr::Between(_))
            || matches!(expression, Expr::BinaryExpr(it) if matches!(it.op, Lt | LtEq | Gt | GtEq));
        let values = operands::compared(expression);
        let Some(last) = values.last() else { return Ok(()) };
        let kind = self.kind(last)?;
        let constants: Vec<_> = values.iter().filter_map(|value| constant_text(value)).collect();
        // Joins of texts agree with GROUP BY, and a constant such as '2026-12' is a prefix.
        let is_by_key = match constants[..] {
            [] => is_ordering || !kind.is_string(),
            _ => constants.iter().all(|text| Moment::of_iso(text).is_some()),
        };
        if is_by_key && values.iter().all(|value| order::needs_key(value, &kind)) {
            for value in values {
                *value = order::key(take(value), &kind, self.zone);
            }
        }
        Ok(())
    }

    fn arithmetic(&self, left: &mut Expr, operator: Operator, right: &mut Expr) -> Result<Option<Expr>> {
        let left_type = self.kind(left)?;
        let right_type = self.kind(right)?;
        if left_type == right_type {
            return Ok(numbers::checked(operator, &left_type).map(|checked| checked.call([take(left), take(right)])));
        }
        let Some(instant) = [&left_type, &right_type].into_iter().find(|kind| is_instant(kind) && !self.zone.is_utc())
        else {
            return Ok(None);
        };
        if [&left_type, &right_type].contains(&&times::INTERVAL) {
            let [time, span] = if is_span(&left_type) { [right, left] } else { [left, right] }.map(take);
            let span = if operator == Operator::Minus { -span } else { span };
            return Ok(Some(times::shift(instant.clone(), self.zone.clone()).call([time, span])));
        }
        for (value, kind) in [(&mut *left, &left_type), (&mut *right, &right_type)] {
            if is_local(kind) {
                *value = times::convert(take(value), instant, self.zone);
            }
            self.move_to_zone(value)?;
        }
        let result = binary_expr(take(left), operator, take(right));
        Ok(Some(if is_span(&left_type) || is_span(&right_type) { cast(result, instant.clone()) } else { result }))
    }

    /// Puts the zone of the session into the type of an instant.
    fn move_to_zone(&self, value: &mut Expr) -> Result<()> {
        if let DataType::Timestamp(unit, Some(_)) = self.kind(value)? {
            *value = cast(take(value), DataType::Timestamp(unit, Some(self.zone.name.clone())));
        }
        Ok(())
    }

    fn cast(&self, value: &mut Expr, to: &DataType, is_try: bool) -> Result<Option<Expr>> {
        let from = self.kind(value)?;
        if from.is_string() && (is_instant(to) || is_local(to)) {
            let parse = if is_try { times::try_parse } else { times::convert };
            return Ok(Some(parse(take(value), to, self.zone)));
        }
        if from.is_numeric() && matches!(to, DataType::Timestamp(..) | DataType::Date32) {
            return Ok(Some(epochs::cast(take(value), to, is_try)));
        }
        if !self.zone.is_utc() {
            if (is_instant(&from) && is_local(to)) || (is_local(&from) && is_instant(to)) {
                return Ok(Some(times::convert(take(value), to, self.zone)));
            }
            if !is_instant(to) {
                self.move_to_zone(value)?;
            }
        }
        *value = numbers::before_cast(take(value), &from, to);
        Ok(None)
    }

    fn call(&self, call: &mut ScalarFunction) -> Result<Option<Expr>> {
        let function = call.func.clone();
        let name = function.name();
        let is_clock = matches!(name, "current_date" | "current_time");
        let is_parser = name.starts_with("to_timestamp");
        if !is_clock && !is_parser && !CALENDAR_FUNCTIONS.contains(&name) {
            return Ok(None);
        }
        let kind = self.kind(&Expr::ScalarFunction(call.clone()))?;
        if let [first, second] = &mut call.args[..] {
            if name == "date_trunc"
                && micros::may_exceed_nanos(second, &kind)
                && let Some(truncate) = constant_text(first).and_then(|unit| micros::truncation(unit, &kind, self.zone))
            {
                return Ok(Some(truncate.call(take(&mut call.args))));
            }
            if (is_parser || name == "to_date") && constant_text(second).is_some_and(|pattern| !pattern.contains('%')) {
                return Ok(Some(patterns::parser(kind, self.zone.clone()).call(take(&mut call.args))));
            }
            if name == "date_part" && matches!(self.kind(second)?, DataType::Duration(_)) {
                let in_days = Function::new("in_days", times::INTERVAL, |it| Ok(Arc::new(times::intervals(&it[0])?)));
                *second = in_days.call([take(second)]);
            }
        }
        let is_since_1970 = is_parser && call.args.iter().all(|it| self.kind(it).is_ok_and(|kind| kind.is_numeric()));
        if self.zone.is_utc() || is_since_1970 {
            return Ok(None);
        }
        if is_clock {
            return Ok(Some(times::convert(cast(now(), times::instant_type()), &kind, self.zone)));
        }
        call.args.iter_mut().try_for_each(|argument| self.move_to_zone(argument))?;
        let mut options = ConfigOptions::default();
        options.execution.time_zone = Some(self.zone.name.to_string());
        let function = function.inner().with_updated_config(&options).map_or(function.clone(), Arc::new);
        Ok(Some(cast(function.call(take(&mut call.args)), kind)))
    }

    fn pattern(&self, like: &mut Like, name: &'static str, translate: fn(&str, char) -> String) -> Result<()> {
        let escape = lit(like.escape_char.take().unwrap_or('\\').to_string());
        let function =
            Function::new(name, self.kind(&like.pattern)?, move |values| texts::translated(values, translate));
        *like.pattern = function.call([take(&mut *like.pattern), escape]);
        Ok(())
    }

    /// Lets aggregates work on other values, and adds a projection that restores their results.
    fn aggregates(&self, mut node: LogicalPlan) -> Result<LogicalPlan> {
        let schema = node.schema().clone();
        let calls = match &mut node {
            LogicalPlan::Aggregate(aggregate) => &mut aggregate.aggr_expr,
            LogicalPlan::Window(window) => &mut window.window_expr,
            _ => return node.recompute_schema(),
        };
        let mut columns: Vec<_> = schema.iter().map(Expr::from).collect();
        let first = columns.len() - calls.len();
        for ((call, column), field) in calls.iter_mut().zip(&mut columns[first..]).zip(&schema.fields()[first..]) {
            if let Some(restore) = self.aggregate(call, field.data_type())? {
                *call = take(call).unalias().alias(field.name());
                *column = restore.call([take(column)]).alias(field.name());
            }
        }
        let node = node.recompute_schema()?;
        if columns.iter().all(|column| matches!(column, Expr::Column(_))) {
            return Ok(node);
        }
        Ok(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(node))?))
    }

    /// If it changes the argument of the call, it returns the function that restores the result.
    fn aggregate(&self, call: &mut Expr, result: &DataType) -> Result<Option<Function>> {
        let (name, arguments) = match call {
            Expr::Alias(alias) => return self.aggregate(&mut alias.expr, result),
            Expr::AggregateFunction(call) => (call.func.name(), &mut call.params.args),
            Expr::WindowFunction(call) => (call.fun.name(), &mut call.params.args),
            _ => return Ok(None),
        };
        let [argument] = &mut arguments[..] else { return Ok(None) };
        let kind = self.kind(argument)?;
        Ok(match (name, numbers::wide_enough(&kind)) {
            ("sum" | "avg", Some(wider)) => {
                *argument = cast(take(argument), wider);
                Some(numbers::narrowing(result))
            }
            ("min" | "max", _) if kind.is_string() && order::needs_key(argument, &kind) => {
                *argument = order::with_key(&kind, self.zone).call([take(argument)]);
                Some(order::without_key(&kind, self.zone))
            }
            _ => None,
        })
    }
}

/// A negative index in brackets lies before the list. Only in DataFusion's functions does it count from the end.
fn subscript(index: &mut Expr) -> Result<()> {
    if index.exists(|part| Ok(matches!(part, Expr::ScalarFunction(call) if call.name() == "subscript")))? {
        *index = when(index.clone().lt(lit(0_i64)), lit(0_i64)).otherwise(take(index))?;
    }
    Ok(())
}
