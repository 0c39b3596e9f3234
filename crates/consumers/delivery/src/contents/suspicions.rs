//! Finds mapping options that are valid but probably wrong, from what they make of a sample. Pure.

use std::collections::BTreeSet;

use serde_json::Value;
use thalweg_client::UserRecord;
use thalweg_mapping::{Allowance, Stage, UsedRules};
use thalweg_types::{RecordView, visible};

use super::Contents;
use super::decoding::view;
use crate::record_id::record_id;

impl Contents {
    /// Warnings about a sample whose records are not refused, but may make the wrong rows.
    pub(crate) fn suspicions(&self) -> Vec<String> {
        [self.nothing_matches(), self.unused_rules(), self.doubtful_prefixes(), self.several_tables()]
            .into_iter()
            .flatten()
            .collect()
    }

    fn nothing_matches(&self) -> Option<String> {
        (!self.definition.mapping.filter.is_empty() && self.records > 0 && self.kept() == 0)
            .then(|| "no sampled record matches --where: check its field names and values".to_owned())
    }

    fn unused_rules(&self) -> Option<String> {
        let unused = self.used_rules().into_iter().filter(|(_, is_used)| !is_used);
        let rules = Vec::from_iter(unused.map(|(rule, _)| format!("`{}`", visible(&rule)))).join(", ");
        (!rules.is_empty()).then(|| {
            format!(
                "no sampled record contains the source of --map {rules}: correct the rule, or append `?` to it if the \
                 source field is optional"
            )
        })
    }

    fn several_schemas(&self) -> Option<String> {
        if self.definition.mapping.input_schema.is_empty() {
            return None;
        }
        // A record without a prefix may begin with one zero too, but real ids leave a second one.
        let ids: Option<BTreeSet<&[u8]>> =
            self.originals.values().map(|data| data.strip_prefix(&[0, 0])?.get(..3)).collect();
        (ids?.len() > 1).then(|| {
            "the sampled records begin with different schema ids, but --input-schema decodes all of them with one schema, \
             which can mix up their fields: use --registry"
                .to_owned()
        })
    }

    fn doubtful_prefixes(&self) -> Option<String> {
        let stage = &self.decoding.as_ref()?.mapping.stage;
        let skips: BTreeSet<bool> = self.originals.values().filter_map(|data| stage.skips_prefix(data)).collect();
        if !skips.contains(&false) {
            return self.several_schemas();
        }
        skips.contains(&true).then(|| {
            "only some sampled records seem to have a schema registry's prefix, so their first fields may be skipped by \
             mistake: if no record has a prefix, add \"thalweg.prefix\": false to the Avro schema"
                .to_owned()
        })
    }

    fn several_tables(&self) -> Option<String> {
        if self.definition.mapping.change_events.is_empty() || self.definition.rows.key.is_empty() {
            return None;
        }
        let schemas = &self.decoding.as_ref()?.schemas;
        // Without a key, the stage writes a change log, which names the source table.
        let log = Stage::new(&self.definition.stage_options(), &[]).ok()?;
        let table = |record: &UserRecord| {
            let data = self.originals.get(&record_id(record))?;
            let mapped = log
                .apply(RecordView { data, ..view(record) }, schemas, &Allowance::default(), &mut UsedRules::default())
                .ok()??;
            Some(visible(serde_json::from_slice::<Value>(&mapped.data).ok()?["_source_table"].as_str()?).to_string())
        };
        let mut tables = self.unsorted.iter().filter_map(table);
        let first = tables.next()?;
        let other = tables.find(|table| *table != first)?;
        Some(format!(
            "the stream contains change events from both `{first}` and `{other}`, whose rows overwrite each other if \
             their keys are equal: select one with --where \"_source_table = '{first}'\""
        ))
    }
}
