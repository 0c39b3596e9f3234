//! The [`Properties`](crate::properties::Properties) that stop a delivery or deserve a warning. Pure.

use crate::address::quoted;
use crate::layout::Layout;

/// The properties with which no record can be written correctly.
pub(super) fn faults(layout: &Layout) -> Vec<String> {
    let Layout { table, key, properties, .. } = layout;
    let mut faults = Vec::new();
    if let Some(partition) = &properties.unlogged_partition {
        faults.push(format!("a partition is unlogged, so a crash would empty it: ALTER TABLE {partition} SET LOGGED;"));
    }
    for command in properties.missing_policies.iter().filter(|command| is_needed_for_every_row(command)) {
        faults.push(missing_policy(table, command));
    }
    if !key.is_empty() && properties.rules.iter().any(|command| command != "DELETE") {
        faults.push(format!(
            "--key needs ON CONFLICT, which PostgreSQL does not support with the INSERT or UPDATE rules of {table}: \
             replace the rules with triggers"
        ));
    }
    if properties.recollated_indexes.iter().any(|index| layout.is_key_index(*index)) {
        faults.push(
            "the unique index for --key and its columns disagree about which keys are equal: give them the same collation"
                .to_owned(),
        );
    }
    faults
}

/// The properties that may be intended, but change what becomes of records.
pub(super) fn warnings(layout: &Layout) -> Vec<String> {
    let Layout { table, key, columns, is_filled, properties, .. } = layout;
    let covers_key = |index: &u32| key.iter().all(|at| columns[*at].unique_indexes.contains(index));
    let general = [
        (
            layout.is_mirror && !properties.unique_indexes.iter().all(covers_key),
            "the table has a unique or exclusion constraint besides that of --key. Changes of different rows can arrive out \
             of order, so a value that moves between rows may be refused: replace the constraint with an ordinary index",
        ),
        (
            properties.may_hide_rows && layout.may_delete,
            "row-level security may hide rows from the user, so a delete that finds no row is refused: add a SELECT \
             policy with USING (true) for the user",
        ),
        (
            properties.has_instead_rules,
            "the table has a DO INSTEAD rule, so records may change other tables instead of this one",
        ),
        (
            properties.has_child_tables && !key.is_empty(),
            "other tables inherit from the table, and --key cannot replace their rows: use declarative partitioning",
        ),
        (
            properties.skips_triggers,
            "session_replication_role is `replica` for the user, so the table's triggers, foreign keys and cascades do not run",
        ),
    ];
    let mut warnings: Vec<String> =
        general.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.to_owned()).collect();
    for command in properties.missing_policies.iter().filter(|command| !is_needed_for_every_row(command)) {
        warnings.push(missing_policy(table, command));
    }
    for (column, _) in columns.iter().zip(is_filled).filter(|(column, is_filled)| column.is_composite && **is_filled) {
        warnings.push(format!(
            "column {} has a composite type, so PostgreSQL may round its fields, and parses times in them using its \
             DateStyle and TimeZone settings",
            quoted(&column.name)
        ));
    }
    warnings.extend(foreign_partition(layout));
    warnings
}

/// Unlike the other warnings, this one concerns a guarantee of the delivery, so its status reports it too.
pub(crate) fn foreign_partition(layout: &Layout) -> Option<String> {
    let partition = layout.properties.foreign_partition.as_ref()?;
    Some(format!(
        "partition {partition} is a foreign table, which commits separately, so a failure can duplicate its rows: detach \
         it, or deliver into a local partition"
    ))
}

fn is_needed_for_every_row(command: &str) -> bool {
    matches!(command, "SELECT" | "INSERT")
}

fn missing_policy(table: &str, command: &str) -> String {
    format!("row-level security does not allow {command} on {table} for the user: create a policy for {command}")
}
