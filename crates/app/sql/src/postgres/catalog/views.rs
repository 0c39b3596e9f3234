//! The tables of the catalog that are queries over others, so that they name the types that the listener sends.

use datafusion::arrow::datatypes::DataType;
use datafusion::prelude::SessionContext;
use datafusion::sql::sqlparser::ast::Query;
use datafusion_postgres::pgwire::api::Type;

use super::absent;
use crate::dialect::function::Function;
use crate::dialect::literals::{list, text};
use crate::dialect::syntax::query;
use crate::postgres::settings::Settings;
use crate::postgres::types;

const COLUMNS: &str = "
    SELECT table_catalog, table_schema, table_name, column_name, ordinal_position::int + 1::int AS ordinal_position,
        column_default, is_nullable,
        CASE WHEN starts_with(pg_type_name(data_type), '_') THEN 'ARRAY'
            ELSE format_type(pg_type_oid(data_type)::int, -1) END AS data_type,
        character_maximum_length::int AS character_maximum_length, character_octet_length::bigint AS character_octet_length,
        numeric_precision::int AS numeric_precision, numeric_precision_radix::int AS numeric_precision_radix,
        numeric_scale::int AS numeric_scale, datetime_precision::int AS datetime_precision, interval_type,
        NULL::text AS collation_name, NULL::text AS domain_name, table_catalog AS udt_catalog, 'pg_catalog' AS udt_schema,
        pg_type_name(data_type) AS udt_name, 'NO' AS is_identity, NULL::text AS identity_generation, 'NEVER' AS is_generated,
        NULL::text AS generation_expression, 'NO' AS is_updatable
    FROM information_schema.columns";

/// The library calls most arrays `text`, and gives decimals no size.
const ATTRIBUTES: &str = "
    SELECT a.* REPLACE (
        pg_type_oid(i.data_type)::int AS atttypid,
        coalesce(i.numeric_precision * 65536 + i.numeric_scale + 4, -1)::int AS atttypmod)
    FROM pg_catalog.pg_attribute a
    JOIN pg_catalog.pg_class c ON c.oid = a.attrelid
    JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
    JOIN information_schema.columns i ON i.table_schema = n.nspname AND i.table_name = c.relname AND i.column_name = a.attname";

const SETTINGS: &str = "
    SELECT s.name, s.setting, p.* EXCEPT (name, setting)
    FROM (SELECT unnest($1) AS name, unnest($2) AS setting) s LEFT JOIN pg_catalog.pg_settings p ON p.name = s.name";

const CONSTRAINT: &str = "constraint_catalog constraint_schema constraint_name";
const TABLE: &str = "table_catalog table_schema table_name";

pub(super) fn of(schema: &str, name: &str, settings: &Settings) -> Option<Box<Query>> {
    let without_rows = |columns: &[&str]| {
        let columns: Vec<_> =
            columns.iter().flat_map(|names| names.split(' ')).map(|name| format!("NULL::text AS {name}")).collect();
        format!("SELECT {} WHERE false", columns.join(", "))
    };
    let sql = match (schema, name) {
        ("information_schema", "columns") => COLUMNS,
        ("information_schema", "table_constraints") => {
            &without_rows(&[CONSTRAINT, TABLE, "constraint_type is_deferrable initially_deferred enforced"])
        }
        ("information_schema", "key_column_usage") => {
            &without_rows(&[CONSTRAINT, TABLE, "column_name ordinal_position position_in_unique_constraint"])
        }
        ("information_schema", "constraint_column_usage") => &without_rows(&[TABLE, "column_name", CONSTRAINT]),
        ("information_schema", "referential_constraints") => {
            let unique = "unique_constraint_catalog unique_constraint_schema unique_constraint_name";
            &without_rows(&[CONSTRAINT, unique, "match_option update_rule delete_rule"])
        }
        ("pg_catalog", "pg_attribute") => ATTRIBUTES,
        ("pg_catalog", "pg_class") => "SELECT *, NULL::text[] AS reloptions FROM pg_catalog.pg_class",
        ("pg_catalog", "pg_settings") => {
            let (names, values) = settings.all().iter().map(|(name, value)| (text(name), text(value))).unzip();
            return Some(query(SETTINGS, &[list(names), list(values)]));
        }
        ("pg_catalog", _) if absent::is_empty_table(name) => &format!("SELECT * FROM pg_catalog.{name} WHERE false"),
        _ => return None,
    };
    Some(query(sql, &[]))
}

/// The functions from a type as DataFusion prints it to that of Postgres.
pub(super) fn register_functions(session: &SessionContext) {
    session.register_udf(Function::of_text("pg_type_name", |kind| column_type(kind).name().to_owned()).into());
    session.register_udf(Function::of_text("pg_type_oid", |kind| column_type(kind).oid().to_string()).into());
}

/// No column of a table has the type `record` in Postgres, so tools do not know it.
fn column_type(printed: &str) -> Type {
    let kind = printed.parse::<DataType>().map_or(Type::TEXT, |kind| types::of(&kind));
    if [Type::RECORD.oid(), Type::RECORD_ARRAY.oid()].contains(&kind.oid()) { Type::TEXT } else { kind }
}
