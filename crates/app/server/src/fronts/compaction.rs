//! Compaction: its task, its metrics and its problems.

use std::sync::Arc;

use thalweg_compaction::{Compaction, Report};
use thalweg_controller::Topic;

use super::{Front, FrontParts};
use crate::metrics::compaction::CompactionMetrics;

pub(super) fn front(parts: &FrontParts<'_>) -> Front {
    let report = Arc::new(Report::default());
    let problems = parts.core.controller().problems();
    let compaction = Compaction {
        host: parts.core.host().clone(),
        node: parts.node.clone(),
        options: parts.calling.compaction,
        set_problems: Box::new(move |found| {
            problems.set_of_streams(Topic::Compaction, found.into_iter().map(|(topic, text)| (vec![topic], text)));
        }),
        report: report.clone(),
    };
    Front::default().metrics(Some("compaction"), CompactionMetrics(report)).task(compaction.run())
}
