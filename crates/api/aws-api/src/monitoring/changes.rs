//! Which requests go to the audit log although they succeed.

/// Whether an operation of the Kinesis or the Firehose API changes the cluster, and not only records or what is known
/// about them.
pub(crate) fn is_change(operation: &str) -> bool {
    const READING: [&str; 4] = ["Get", "List", "Describe", "Subscribe"];
    const WRITING: [&str; 3] = ["PutRecord", "PutRecords", "PutRecordBatch"];
    let is_work = operation.contains("QueueRecords");
    !is_work && !READING.iter().any(|word| operation.starts_with(word)) && !WRITING.contains(&operation)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_on_records_and_questions_are_no_changes() {
        for action in ["PutRecords", "PutRecordBatch", "GetRecords", "ListShards", "DescribeStream", "SubscribeToShard"]
        {
            assert!(!is_change(action), "{action}");
        }
        for action in ["ReceiveQueueRecords", "AcknowledgeDeadLetterQueueRecords", "UpdateQueueRecordsVisibility"] {
            assert!(!is_change(action), "{action}");
        }
        for action in ["UpdateQueue", "PutResourcePolicy", "CreateStream", "TagResource", "SplitShard"] {
            assert!(is_change(action), "{action}");
        }
    }
}
