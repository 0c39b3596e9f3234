//! Names the columns of a statement that DataFusion cannot plan with the names that it makes up. Pure.
//!
//! It refuses two columns of one name, and its names leave out casts. It also finds no unnamed expression over an aggregate by
//! its position in `ORDER BY`.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use datafusion::common::tree_node::TreeNode;
use datafusion::common::{DataFusionError, SchemaError};
use datafusion::logical_expr::LogicalPlan;
use datafusion::sql::sqlparser::ast::{
    CastKind, Expr, Ident, Select, SelectItem, Statement, TableAliasColumnDef, TableFactor, VisitMut, VisitorMut,
};

use super::literals::text;
use super::syntax::{each_expression, folded, path, take, template};

/// The text of a subquery has the names within it, so without a bound it would double with each level.
const NAME_CHARS_MAX: usize = 63;

/// Names expressions by their text, and calls a second `id` `id__2`. Returns whether a name has changed.
pub(super) fn give(statement: &mut Statement) -> bool {
    let mut namer = Namer { is_changed: false, columns: BTreeSet::new() };
    each_expression(statement, |expression| namer.columns.extend(column(expression).map(folded)));
    let _ = statement.visit(&mut namer);
    namer.is_changed
}

/// Whether planning failed because two expressions have one name.
pub(super) fn is_clash(error: &DataFusionError) -> bool {
    match error.find_root() {
        DataFusionError::SchemaError(cause, _) => matches!(
            **cause,
            SchemaError::DuplicateUnqualifiedField { .. } | SchemaError::DuplicateQualifiedField { .. }
        ),
        other => matches!(other, DataFusionError::Plan(why) if why.contains("unique expression names")),
    }
}

/// Whether two keys of a `GROUP BY` have one name, on which the optimizer would fail.
pub(super) fn has_clashing_keys(plan: &LogicalPlan) -> bool {
    let found = plan.exists(|step| {
        let LogicalPlan::Aggregate(aggregate) = step else { return Ok(false) };
        let mut names = BTreeSet::new();
        Ok(!aggregate.group_expr.iter().all(|key| names.insert(key.schema_name().to_string())))
    });
    found.unwrap_or(false)
}

/// Puts the type of each cast into its name. Aggregates such as `min(x)` and `min(x::int)` are planned without their aliases.
pub(super) fn label_casts(statement: &mut Statement) {
    each_expression(statement, |expression| {
        if let Expr::Cast { expr, data_type, kind, .. } = expression
            && !matches!(**expr, Expr::Value(_))
        {
            let attempt = if *kind == CastKind::TryCast { "?" } else { "" };
            let label = text(format!("{data_type}{attempt}"));
            *expression = template("labelled($1, $2)", [take(expression), label]);
        }
    });
}

struct Namer {
    is_changed: bool,
    /// Those that the statement mentions.
    columns: BTreeSet<String>,
}

fn column(expression: &Expr) -> Option<&Ident> {
    match expression {
        Expr::Identifier(name) => Some(name),
        Expr::CompoundIdentifier(path) => path.last(),
        _ => None,
    }
}

impl VisitorMut for Namer {
    type Break = ();

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        let is_wildcard =
            |item: &&SelectItem| matches!(item, SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..));
        let wildcards: Vec<_> = select.projection.iter().filter(is_wildcard).map(SelectItem::to_string).collect();
        let mut taken = BTreeSet::new();
        for item in &mut select.projection {
            let (expression, own) = match &*item {
                SelectItem::UnnamedExpr(expression) => (expression, column(expression).map(folded)),
                SelectItem::ExprWithAlias { expr, alias } => (expr, Some(folded(alias))),
                _ => continue,
            };
            let is_in_wildcard = wildcards.iter().any(|wildcard| match &*item {
                SelectItem::UnnamedExpr(Expr::Identifier(_)) => wildcard.ends_with('*'),
                SelectItem::UnnamedExpr(Expr::CompoundIdentifier(path)) => {
                    wildcard == "*" || *wildcard == format!("{}.*", path[0])
                }
                _ => false,
            });
            let mut name = own.clone().unwrap_or_else(|| expression.to_string().chars().take(NAME_CHARS_MAX).collect());
            if is_in_wildcard || !taken.insert(name.clone()) {
                let mut numbered = (2..).map(|nth| format!("{name}__{nth}"));
                name = numbered.find(|name| taken.insert(name.clone())).expect("the numbers have no end");
            }
            if own.as_ref() != Some(&name) {
                *item = SelectItem::ExprWithAlias { expr: expression.clone(), alias: Ident::with_quote('"', name) };
                self.is_changed = true;
            }
        }
        ControlFlow::Continue(())
    }

    /// In Postgres, the alias of a function after `FROM` also names its column.
    fn post_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<()> {
        let alias = match table {
            TableFactor::Table { name, args: Some(_), alias, .. } if path(name) == "generate_series" => alias,
            TableFactor::UNNEST { alias, .. } => alias,
            TableFactor::Derived { subquery, alias, .. } if subquery.to_string().ends_with(")) AS value") => alias,
            _ => return ControlFlow::Continue(()),
        };
        if let Some(alias) =
            alias.as_mut().filter(|it| it.columns.is_empty() && self.columns.contains(&folded(&it.name)))
        {
            alias.columns.push(TableAliasColumnDef { name: alias.name.clone(), data_type: None });
            self.is_changed = true;
        }
        ControlFlow::Continue(())
    }
}
