//! Applies the options that say how the records of a stream become the rows of its table.

use std::collections::BTreeMap;
use std::path::Path;

use thalweg_cli::exit::Failure;
use thalweg_cli::sql::TableArgs;
use thalweg_cli::text_file;
use thalweg_client::{Client, StreamName};
use thalweg_sql::{RecordFormat, TableDefinition, parse_columns};
use thalweg_types::visible;

pub(super) async fn definitions(
    args: &TableArgs,
    client: &Client,
) -> anyhow::Result<BTreeMap<StreamName, TableDefinition>> {
    let mut tables = BTreeMap::<_, TableDefinition>::new();
    for (stream, schema) in &args.schema {
        tables.insert(stream.clone(), of_schema(schema, client).await?);
    }
    for (stream, columns) in &args.columns {
        let columns =
            parse_columns(columns).map_err(|error| Failure::usage(format!("--columns of `{stream}`: {error}")))?;
        tables.entry(stream.clone()).or_default().columns = Some(columns);
    }
    for stream in &args.csv {
        tables.entry(stream.clone()).or_default().format = RecordFormat::Csv { separator: None, head: None };
    }
    Ok(tables)
}

async fn of_schema(given: &str, client: &Client) -> anyhow::Result<TableDefinition> {
    let (file, message) = given
        .rsplit_once(".proto#")
        .map_or((given.to_owned(), None), |(stem, message)| (format!("{stem}.proto"), Some(message)));
    let file = Path::new(&file);
    let refuse = |why: String| Failure::usage(format!("--schema `{}`: {why}", visible(given)));
    let text = match file.extension().map(|ending| ending.to_string_lossy().to_lowercase()).as_deref() {
        Some("avsc") => {
            return Ok(TableDefinition {
                format: RecordFormat::Avro { schema: text_file::read(file)? },
                ..TableDefinition::default()
            });
        }
        Some("proto") => {
            text_file::read(file)?;
            let format = RecordFormat::of_proto_file(file, message).map_err(|error| refuse(error.to_string()))?;
            return Ok(TableDefinition { format, ..TableDefinition::default() });
        }
        None if !file.exists() => {
            let stored =
                client.deliveries().schemas().await?.into_iter().find(|schema| schema.name.eq_ignore_ascii_case(given));
            stored
                .ok_or_else(|| {
                    refuse("no such file or stored schema; `thalweg schema ls` lists the schemas".to_owned())
                })?
                .columns
        }
        _ => text_file::read(file)?,
    };
    let columns = parse_columns(&text).map_err(|error| refuse(error.to_string()))?;
    Ok(TableDefinition { format: RecordFormat::Json, columns: Some(columns), ..TableDefinition::default() })
}
