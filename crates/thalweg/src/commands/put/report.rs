//! Outcomes of the records, in the order of the input.
//!
//! Holds: every record that was sent is counted once, as written, refused, late or unknown.

use std::io::ErrorKind;

use serde_json::json;
use thalweg_client::{Delivery, ProduceError, RecordPosition};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::notes::Failures;
use super::source::InputPlace;
use crate::cli::Format;
use crate::output::print_text;

/// Counts outcomes and prints positions.
pub(super) struct Report {
    format: Format,
    each: bool,
    /// False once stdout is a broken pipe. The records are still written.
    read: bool,
    begun: Instant,
    tally: Tally,
}

/// How many of the sent records were written, and why others were not.
pub(super) struct Tally {
    pub(super) written: u64,
    /// Refused by the cluster, and so not written.
    pub(super) refused: u64,
    /// Not written before the deadline, for example because no node answered.
    pub(super) late: u64,
    /// Perhaps written.
    pub(super) unknown: u64,
    /// All that are not known to be written.
    pub(super) failures: Failures,
    /// Why positions could not be printed.
    pub(super) unprinted: Option<std::io::Error>,
}

impl Report {
    /// `each` prints every position instead of only a sum at the end, `name_failures` every failure
    /// instead of only their number.
    pub(super) fn new(format: Format, each: bool, name_failures: bool) -> Report {
        let failures = Failures::new(name_failures);
        let tally = Tally { written: 0, refused: 0, late: 0, unknown: 0, failures, unprinted: None };
        Report { format, each, read: true, begun: Instant::now(), tally }
    }

    /// Waits for every delivery, or until `given_up` becomes true: deliveries without an outcome then
    /// count as unknown.
    pub(super) async fn run(
        mut self,
        mut sent: mpsc::Receiver<(InputPlace, Delivery)>,
        mut given_up: watch::Receiver<bool>,
    ) -> Tally {
        while let Some((place, delivery)) = sent.recv().await {
            let outcome = tokio::select! {
                biased;
                outcome = delivery => outcome,
                _ = given_up.wait_for(|given_up| *given_up) => {
                    Err(ProduceError::OutcomeUnknown { last: "interrupted before the node responded".to_owned() })
                }
            };
            match outcome {
                Ok(position) => self.note_written(position, &mut sent),
                Err(error) => self.note_failed(place, error),
            }
        }
        if !self.each {
            let (written, seconds) = (self.tally.written, self.begun.elapsed().as_secs_f64());
            let records = if written == 1 { "record is" } else { "records are" };
            self.print(&format!("{written} {records} durable, after {seconds:.2} s\n"));
        }
        self.tally
    }

    fn note_written(&mut self, position: RecordPosition, sent: &mut mpsc::Receiver<(InputPlace, Delivery)>) {
        self.tally.written += 1;
        if !self.each {
            return;
        }
        let RecordPosition { shard, sequence_number } = position;
        self.print(&match self.format {
            Format::Table => format!("{shard}  {sequence_number}\n"),
            Format::Json => {
                let object = json!({"shard": shard.to_string(), "sequence_number": sequence_number.to_string()});
                format!("{object}\n")
            }
        });
        if self.tally.unprinted.is_some() {
            // Closing the queue stops the writer, so that no record is sent whose position cannot be printed.
            sent.close();
        }
    }

    fn print(&mut self, text: &str) {
        if !self.read || self.tally.unprinted.is_some() {
            return;
        }
        match print_text(text) {
            Err(error) if error.kind() == ErrorKind::BrokenPipe => self.read = false,
            printed => self.tally.unprinted = printed.err(),
        }
    }

    fn note_failed(&mut self, place: InputPlace, error: ProduceError) {
        match &error {
            ProduceError::DeadlineExceeded { .. } => self.tally.late += 1,
            error if error.perhaps_applied() => self.tally.unknown += 1,
            _ => self.tally.refused += 1,
        }
        self.tally.failures.note(place, error.into());
    }
}
