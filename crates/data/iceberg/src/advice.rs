//! What a table lacks for some records, with the Spark SQL statements that add it. Pure.

use thalweg_sink::{Record, Settings};
use thalweg_types::visible;

use crate::layout::Layout;
use crate::metadata::Metadata;
use crate::part::Part;
use crate::partition::Wanted;
use crate::properties::DELETES_METADATA;
use crate::schema::Schema;
use crate::schema::growth::{Growth, NewColumns};
use crate::{Address, Result, creation, warnings};

/// Most columns that a finding names.
const SHOWN_COLUMNS: usize = 200;

pub(crate) fn findings(
    address: &Address,
    table: Option<&Metadata>,
    settings: &Settings,
    sample: &[Record],
) -> Result<Vec<String>> {
    let name = quoted(address.namespace.iter().chain([&address.name]));
    let records = creation::Observed::of(sample);
    let mut findings = Vec::new();
    let layout = match table {
        None => creation::new_layout(settings, &records.inference)?,
        Some(table) => match creation::grown(table, settings, &records)?.filter(|_| settings.rows.evolve) {
            Some(grown) => Layout::new(grown.schema, table.spec(table.default_spec_id)?, settings, table)?,
            None => Layout::current(table, settings)?,
        },
    };
    match table {
        None if sample.is_empty() && settings.columns.is_empty() => findings.push(format!("the table {name} will be created with columns inferred from the first records")),
        None => {
            let columns = layout.fields.iter().map(|field| format!("{} {}", quoted([&field.name]), field.column().kind));
            findings.push(format!("the table {name} will be created with the columns {}", listed(columns)));
        }
        Some(table) if table.flag(DELETES_METADATA).is_none() => findings.push(format!(
            "each commit leaves a metadata file behind: ALTER TABLE {name} SET TBLPROPERTIES ('{DELETES_METADATA}' = 'true');"
        )),
        Some(_) => {}
    }
    findings.extend(table.into_iter().flat_map(|table| [warnings::problems(table), warnings::notes(table)].concat()));
    let wanted = Wanted::parse_all(&settings.rows.partitions)?;
    if !wanted.iter().all(|wanted| layout.partitioners.iter().any(|field| field.is(wanted))) {
        findings.push(format!("the table {name} keeps its own partitioning: `partitions` applies only to a new table"));
    }
    let unapplied = unapplied_columns(&layout, settings)?;
    if table.is_some() && !unapplied.is_empty() {
        findings.push(format!(
            "the table {name} already exists and differs from `columns` ({}): change it with ALTER TABLE",
            listed(unapplied.into_iter())
        ));
    }
    let mut growth = Growth::new(0, &settings.matching);
    growth.add_inferred(&mut layout.schema.clone(), &records.inference, NewColumns::Own)?;
    growth
        .added
        .retain(|(path, column)| column.name != thalweg_formats::REST && !is_ignored(settings, path, &column.name));
    if !settings.rows.evolve && !growth.added.is_empty() {
        let columns = growth.added.iter().map(|(path, column)| {
            format!(
                "{} {}",
                quoted(path.iter().chain([&column.name])),
                column.kind.to_string().replace("<void>", "<string>")
            )
        });
        findings.push(format!(
            "some fields have no matching column: use `--evolve`, or run ALTER TABLE {name} ADD COLUMNS ({});",
            listed(columns)
        ));
    }
    let refused = Part::refusals(layout, sample.into());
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

/// The declared columns that the table lacks, or has with another type.
fn unapplied_columns(layout: &Layout, settings: &Settings) -> Result<Vec<String>> {
    // In a schema, the columns have the names and types that a new table would give them.
    let mut declared = Schema::default();
    Growth::new(0, &settings.matching).add_given(&mut declared, &settings.columns);
    let mut unapplied = Vec::new();
    for wanted in declared.writable()? {
        let existing = layout.fields.iter().find(|field| field.name.eq_ignore_ascii_case(&wanted.name));
        let name = quoted([&wanted.name]);
        match existing.map(|field| field.column().kind) {
            Some(kind) if kind == wanted.column().kind => {}
            Some(kind) => unapplied.push(format!("{name} remains {kind}")),
            None => unapplied.push(format!("{name} is not added")),
        }
    }
    Ok(unapplied)
}

/// Whether `--ignore-fields` names a field, or one of the structs around it.
fn is_ignored(settings: &Settings, outer: &[String], name: &str) -> bool {
    let path: String = outer.iter().map(String::as_str).chain([name]).flat_map(|part| [part, "."]).collect();
    settings.ignored_fields.iter().any(|ignored| path.starts_with(&format!("{ignored}.")))
}

fn listed(columns: impl Iterator<Item = String>) -> String {
    columns.take(SHOWN_COLUMNS).collect::<Vec<_>>().join(", ")
}

fn quoted<'n>(path: impl IntoIterator<Item = &'n String>) -> String {
    path.into_iter().map(|name| format!("`{}`", name.replace('`', "``"))).collect::<Vec<_>>().join(".")
}
