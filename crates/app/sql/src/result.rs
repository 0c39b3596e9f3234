//! The columns of a result, with the names and types that people expect. Pure.

use std::collections::BTreeSet;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::TableReference;
use datafusion::error::DataFusionError;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};

/// The plan with shorter names, if they stay distinct, and with JSON as text: `->` has a type that no output knows.
pub(crate) fn for_people(plan: LogicalPlan, tables: &[TableReference]) -> Result<LogicalPlan, DataFusionError> {
    let (schema, is_json) = (plan.schema().clone(), |kind: &DataType| matches!(kind, DataType::Union(..)));
    let mut names: Vec<_> = schema.fields().iter().map(|field| short_name(field.name(), tables)).collect();
    if names.iter().collect::<BTreeSet<_>>().len() < names.len() {
        names = schema.fields().iter().map(|field| field.name().clone()).collect();
    }
    if schema.fields().iter().zip(&names).all(|(field, name)| field.name() == name && !is_json(field.data_type())) {
        return Ok(plan);
    }
    let as_text = datafusion_functions_json::udfs::json_union_to_text_udf();
    let columns = schema.iter().zip(names).map(|((table, field), name)| match Expr::from((table, field)) {
        column if is_json(field.data_type()) => as_text.call(vec![column]).alias(name),
        column if *field.name() != name => column.alias(name),
        column => column,
    });
    LogicalPlanBuilder::from(plan).project(columns)?.build()
}

/// `sum(total)` for DataFusion's `sum(orders.total)`, and `land` for its `orders.address[land]`.
fn short_name(name: &str, tables: &[TableReference]) -> String {
    let member =
        name.strip_suffix(']').and_then(|name| name.rsplit_once('[')).filter(|(path, _)| !path.contains([' ', '(']));
    match member {
        Some((path, member)) if path.contains('.') => member.to_owned(),
        _ => tables.iter().fold(name.to_owned(), |name, table| {
            ["(", "(DISTINCT "].iter().fold(name, |name, before| name.replace(&format!("{before}{table}."), before))
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_datafusion_makes_up_lose_their_table_and_those_of_users_stay() {
        let names =
            ["sum(orders.total)", "count(DISTINCT orders.id)", "orders.address[land]", "total [EUR]", "orders.total"];
        let short = names.map(|name| short_name(name, &["orders".into()]));
        assert_eq!(short, ["sum(total)", "count(DISTINCT id)", "land", "total [EUR]", "orders.total"]);
    }
}
