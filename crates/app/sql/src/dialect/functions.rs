//! The functions that a session has beside, or in place of, those of DataFusion.

use datafusion::arrow::datatypes::DataType;
use datafusion::error::Result;
use datafusion::execution::FunctionRegistry;
use datafusion::logical_expr::{AggregateUDF, ScalarUDF};
use datafusion::prelude::SessionContext;
use datafusion_postgres::datafusion_pg_functions;

use super::function::Function;
use super::{SessionZone, headers, patterns, texts, times};

pub(super) fn register(session: &mut SessionContext, zone: &SessionZone) -> Result<()> {
    datafusion_pg_functions::register_all(session);
    let session = &*session;
    for (name, alias) in [("var", "variance"), ("bool_and", "every")] {
        session.register_udaf(AggregateUDF::clone(&*session.udaf(name)?).with_aliases([alias]));
    }
    session.register_udf(ScalarUDF::from(patterns::to_char(zone.clone())).with_aliases(["date_format"]));
    session.register_udf(times::at_time_zone(zone.clone()).into());
    session.register_udf(Function::new("format", DataType::Utf8, texts::format).into());
    session
        .register_udf(Function::new("to_varchar", DataType::Utf8, texts::cut).with_arguments(2).named_as_cast().into());
    session.register_udf(headers::function().into());
    session.register_udf(times::rounding().into());
    session.register_udf(Function::identity("labelled").into());
    session.register_udf(Function::identity("subscript").named_as_cast().into());
    Ok(())
}
