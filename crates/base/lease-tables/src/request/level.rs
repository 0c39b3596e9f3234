//! What a request means in a cluster below feature level 4, whose replicas keep no recorded settings.
//!
//! Holds: every request of the KCL is accepted there, and no entry has a member that such a replica would pass over.

use super::{Command, Question, Read, Request, Write};
use crate::{Operation, Refusal};

impl Request {
    /// The request as a cluster below feature level 4 performs it.
    pub fn below_level_4(self, operation: Operation) -> Result<Request, Refusal> {
        use Operation::*;
        let too_new =
            |what: &str| Err(Refusal::invalid(format!("{what} need feature level 4: finish upgrading all nodes")));
        let mut command = match (operation, self) {
            (UpdateContinuousBackups, Request::Write(Write(Command::Record { table, .. }))) => {
                return Ok(Request::Read(Read(Question::ContinuousBackups { table })));
            }
            (DescribeContinuousBackups | DescribeTimeToLive | ListTagsOfResource, _)
            | (_, Request::Write(Write(Command::Record { .. }))) => {
                return too_new("Tags, time to live and other recorded table settings");
            }
            (_, Request::Write(write)) if write.uses_contains() => return too_new("CONTAINS and NOT_CONTAINS"),
            (_, Request::Write(Write(command))) => command,
            (_, read) => return Ok(read),
        };
        match &mut command {
            Command::Alter { dropped_index: Some(_), .. } => return too_new("Index deletions"),
            Command::Create { settings, .. } | Command::Alter { settings, .. } | Command::Load { settings, .. } => {
                settings.clear();
            }
            _ => {}
        }
        Ok(Request::Write(Write(command)))
    }
}
