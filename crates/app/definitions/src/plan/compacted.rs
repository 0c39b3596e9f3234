//! Finds the definitions that a compacted topic would refuse, so that `apply` fails before it changes anything. Pure.
//!
//! A start time is left to the cluster, because the compaction window is a setting of the nodes.

use thalweg_catalog::{DeliveryShape, DestinationKind, FeatureLevel};
use thalweg_client::{GroupStart, KafkaSettings, StreamName};
use thalweg_input::time::{self, Moment};

use crate::kinds::stream;
use crate::values::{Typed, Values};
use crate::{Action, Kind, Mistake, Step};

/// A mistake for each conflict that the steps would create.
pub(super) fn conflicts(steps: &[Step]) -> Vec<Mistake> {
    let mut mistakes = Vec::new();
    for topic in steps.iter().filter(|step| step.kind == Kind::Stream) {
        let kafka = stream::kafka(resulting(topic));
        let (Ok(name), true) = (topic.name.parse::<StreamName>(), kafka.is_compacted()) else { continue };
        let was_compacted = stream::kafka(&topic.before).is_compacted();
        for step in steps.iter().filter(|step| !was_compacted || matches!(step.action, Action::Create | Action::Change))
        {
            if let Some((why, line)) = conflict(step, &name, &kafka).zip(step.line.or(topic.line)) {
                mistakes.push(Mistake::at(line, format!("{} `{}`: {why}", step.kind, step.name)));
            }
        }
    }
    mistakes
}

/// The values of a definition while the file's definitions are applied. Deletions come after them.
fn resulting(step: &Step) -> &Values {
    if step.after.is_null() { &step.before } else { &step.after }
}

fn conflict(step: &Step, topic: &StreamName, kafka: &KafkaSettings) -> Option<String> {
    let values = resulting(step);
    let names_topic = |setting: &str| values[setting] == topic.as_str();
    let reads_topic = step.source() == Some(topic.as_str());
    let from = time::parse(&values["from"].text()).unwrap_or(Moment::Oldest);
    let delivery = (step.kind == Kind::Delivery).then(|| DeliveryShape {
        to: DestinationKind::of(&values["to"].text()),
        has_key: !values["key"].is_null(),
        has_function: !values["function"].is_null(),
        level: FeatureLevel::CURRENT,
    });
    let checked = if names_topic("dead_letters") {
        kafka.check_keeps_all(topic, "dead letters")
    } else if names_topic("into") {
        kafka.check_keeps_all(topic, "the rows of a scheduled query")
    } else if reads_topic && step.action == Action::Create && from == Moment::Oldest {
        kafka.check_start(topic, GroupStart::TrimHorizon, delivery)
    } else {
        Ok(())
    };
    checked.err().map(|refusal| refusal.to_string())
}
