//! The topics of the nodes' problems, as logs, metrics and JSON name them.

use crate::v1::ProblemTopic;

/// The generated enum does not list its values, and their numbers may have gaps.
const NUMBER_MAX: i32 = 255;

impl ProblemTopic {
    /// All topics that a node can report.
    pub fn all() -> impl Iterator<Item = ProblemTopic> {
        (1..=NUMBER_MAX).filter_map(|number| ProblemTopic::try_from(number).ok())
    }

    /// The name, such as `access_key_file`.
    pub fn label(self) -> String {
        self.as_str_name().trim_start_matches("PROBLEM_TOPIC_").to_ascii_lowercase()
    }
}
