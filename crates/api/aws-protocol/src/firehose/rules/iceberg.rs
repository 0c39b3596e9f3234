//! An Iceberg destination appends to one table.

use super::unsupported;
use crate::{ApiError, Struct};

const ONE_TABLE: &str =
    "specify one table in DestinationTableConfigurationList, and create a separate delivery stream for each table";

/// Refuses the processor by which a record chooses its table and its operation.
pub(super) fn no_routing(given: &Struct) -> Result<(), ApiError> {
    let routes = |processing: &Struct| {
        processing.structures("Processors").any(|processor| processor.text("Type") == Some("MetadataExtraction"))
    };
    if given.structure("ProcessingConfiguration").is_some_and(routes) {
        return Err(unsupported("routing to Iceberg tables by MetadataExtraction", ONE_TABLE));
    }
    Ok(())
}

pub(super) fn one_table(given: &Struct) -> Result<(), ApiError> {
    let mut tables = given.structures("DestinationTableConfigurationList");
    let (Some(table), None) = (tables.next(), tables.next()) else {
        return Err(unsupported("routing to several Iceberg tables", ONE_TABLE));
    };
    if !table.list("UniqueKeys").is_empty() {
        return Err(unsupported(
            "UniqueKeys",
            "append all changes, and use a view to select the newest row for each unique key",
        ));
    }
    Ok(())
}
