//! What a table lacks for some records, with the statements of Spark SQL that mend it. Pure.

use thalweg_formats::{Inference, ParquetCompression};
use thalweg_sink::{Record, Settings};
use thalweg_types::visible;

use crate::creation::{self, DELETES_METADATA};
use crate::layout::Layout;
use crate::metadata::Metadata;
use crate::partition::Wanted;
use crate::schema::growth::{Growth, NewColumns};
use crate::{Address, Result};

/// Most columns that a finding names.
const SHOWN_COLUMNS: usize = 200;

pub(crate) fn findings(
    address: &Address,
    table: Option<&Metadata>,
    settings: &Settings,
    sample: &[Record],
) -> Result<Vec<String>> {
    let name = quoted(address.namespace.iter().chain([&address.name]));
    let records = Inference::of(sample.iter().map(|record| &record.data[..]));
    let mut findings = Vec::new();
    let layout = match table {
        None => creation::new_layout(settings, &records)?,
        Some(table) => match creation::grown(table, settings, &records)?.filter(|_| settings.rows.evolve) {
            Some((schema, _)) => {
                Layout::new(schema, table.spec(table.default_spec_id)?, settings, ParquetCompression::None)?
            }
            None => Layout::current(table, settings)?,
        },
    };
    match table {
        None if sample.is_empty() && settings.columns.is_empty() => findings.push(format!("the table {name} will be created with the columns of the first records")),
        None => {
            let columns = layout.fields.iter().map(|field| format!("{} {}", quoted([&field.name]), field.column().kind));
            findings.push(format!("the table {name} will be created; for these records with {}", listed(columns)));
        }
        Some(table) if table.setting::<bool>(DELETES_METADATA).is_none() => findings.push(format!(
            "each commit leaves a metadata file behind: ALTER TABLE {name} SET TBLPROPERTIES ('{DELETES_METADATA}' = 'true');"
        )),
        Some(_) => {}
    }
    let wanted = Wanted::parse_all(&settings.rows.partitions)?;
    if !wanted.iter().all(|wanted| layout.partitioners.iter().any(|field| field.is(wanted))) {
        findings.push(format!("the table {name} keeps its own partitions: `partitions` is only for a new table"));
    }
    let mut growth = Growth::new(0, &settings.matching);
    growth.add_inferred(&mut layout.schema.clone(), &records, NewColumns::Own)?;
    growth.added.retain(|(_, column)| column.name != thalweg_formats::REST);
    if !settings.rows.evolve && !growth.added.is_empty() {
        let columns = growth.added.iter().map(|(path, column)| {
            format!(
                "{} {}",
                quoted(path.iter().chain([&column.name])),
                column.kind.to_string().replace("<void>", "<string>")
            )
        });
        findings.push(format!(
            "members without a column are left out, unless `_rest` takes them; use `--evolve`, or: ALTER TABLE {name} ADD COLUMNS ({});",
            listed(columns)
        ));
    }
    let refused = layout.encode(sample, 0..sample.len()).refused;
    if let Some(first) = refused.first() {
        findings.push(format!(
            "the table would refuse {} of {} records: {}",
            refused.len(),
            sample.len(),
            first.reason
        ));
    }
    Ok(findings.iter().map(|finding| visible(finding).to_string()).collect())
}

fn listed(columns: impl Iterator<Item = String>) -> String {
    columns.take(SHOWN_COLUMNS).collect::<Vec<_>>().join(", ")
}

fn quoted<'n>(path: impl IntoIterator<Item = &'n String>) -> String {
    path.into_iter().map(|name| format!("`{}`", name.replace('`', "``"))).collect::<Vec<_>>().join(".")
}
