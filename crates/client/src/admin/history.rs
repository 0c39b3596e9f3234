//! The last day of a stream, a reader or a node's disk. Each voter of the controller keeps it since its own start.

use thalweg_proto::errors::{Reason, WireError};
use thalweg_proto::v1::{self, ReaderKind};
pub use thalweg_proto::v1::{GetHistoryResponse as History, HistoryMetric, HistorySeries};
use thalweg_types::{NodeId, StreamName};
use tokio::time::Instant;

use crate::Client;
use crate::transport::call::ask_line_at;
use crate::transport::retry::CallError;
use crate::transport::stub;

/// What a history is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HistoryOf<'a> {
    /// The records and bytes that are written to a stream.
    Stream(&'a StreamName),
    /// The lag of a stream's reader of this kind and name.
    Reader(&'a StreamName, ReaderKind, &'a str),
    /// The lag of a schedule.
    Schedule(&'a str),
    /// The disk of a node.
    Node(NodeId),
}

impl HistoryOf<'_> {
    fn request(self) -> v1::GetHistoryRequest {
        let named = |stream_name, kind: ReaderKind, name: &str| v1::GetHistoryRequest {
            node_id: 0,
            stream_name,
            reader_kind: kind.into(),
            reader_name: name.to_owned(),
        };
        match self {
            HistoryOf::Stream(stream) => named(stream.to_string(), ReaderKind::Unspecified, ""),
            HistoryOf::Reader(stream, kind, name) => named(stream.to_string(), kind, name),
            HistoryOf::Schedule(name) => named(String::new(), ReaderKind::Schedule, name),
            HistoryOf::Node(node) => v1::GetHistoryRequest { node_id: node.0, ..Default::default() },
        }
    }
}

impl Client {
    /// The history that the nodes have together. It is empty for something that does not exist.
    pub async fn history(&self, of: HistoryOf<'_>) -> Result<History, CallError> {
        let nodes = self.cluster().describe().await?.nodes;
        let voters = nodes.iter().filter(|node| node.controller_voter && node.connected);
        let addresses: Vec<&str> = voters.map(|node| node.public_address.as_str()).collect();
        let request = of.request();
        let ask = |line| {
            let request = request.clone();
            async move { stub::history(line).get_history(request).await }
        };
        let silent = "no controller voter returned the metrics history: the voters are down, or run an older version";
        merged(self.ask_each(addresses, ask).await?)
            .ok_or_else(|| CallError::Refused(WireError::new(Reason::Unavailable, silent)))
    }

    /// For nodes: asks the node at `address` for its counters and gauges, once.
    #[doc(hidden)]
    pub async fn sample_node(&self, address: &str, deadline: Instant) -> Result<v1::SampleNodeResponse, WireError> {
        let ask = |line| async move { stub::history(line).sample_node(v1::SampleNodeRequest {}).await };
        ask_line_at(self, address, "sample", deadline, ask).await
    }
}

/// The fullest answer, with its gaps filled from the others.
fn merged(mut answers: Vec<History>) -> Option<History> {
    answers.sort_by_cached_key(|answer| {
        let values = answer.series.iter().flat_map(|series| &series.values);
        (values.filter(|value| !value.is_nan()).count(), answer.lacks_memory)
    });
    let mut fullest = answers.pop()?;
    for other in answers.iter().rev().flat_map(|answer| &answer.series) {
        let is_same = |own: &&mut HistorySeries| own.metric == other.metric && own.step_ms == other.step_ms;
        fullest.series.iter_mut().filter(is_same).for_each(|own| fill(own, other));
    }
    Some(fullest)
}

fn fill(own: &mut HistorySeries, other: &HistorySeries) {
    for (step, value) in (0_u64..).zip(&mut own.values).filter(|(_, value)| value.is_nan()) {
        let offset_ms = (own.start_ms + step * own.step_ms).checked_sub(other.start_ms);
        let found = offset_ms.and_then(|ms| other.values.get(ms.checked_div(other.step_ms)? as usize));
        *value = found.copied().unwrap_or(f32::NAN);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_stays_only_where_no_node_has_a_value() {
        let answer = |start_ms, values: &[f32]| History {
            series: vec![HistorySeries { metric: 1, start_ms, step_ms: 10, values: values.to_vec() }],
            lacks_memory: false,
        };
        let gap = f32::NAN;
        let answers = vec![answer(0, &[1.0, 2.0, gap, gap, 5.0]), answer(10, &[9.0, 3.0, gap]), History::default()];
        assert_eq!(format!("{:?}", merged(answers).unwrap().series[0].values), "[1.0, 2.0, 3.0, NaN, 5.0]");
        assert_eq!(merged(Vec::new()), None);
    }
}
