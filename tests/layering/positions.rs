//! Keeps log indexes and records without headers inside `client` and `log/`.
//!
//! Other code reads shards with `ShardReader` and handles `UserRecord`s. A paging loop of its own would have to handle
//! lagging replicas again, and a `ConsumedRecord` silently drops headers.

const RECORD: &str = "ConsumedRecord";
const POSITION: &str = "Position::Index";
const INDEX: &str = "raft_index";

/// A file below `crates/`, the restricted names that it may use, and the reason.
pub(crate) type Exception = (&'static str, &'static [&'static str], &'static str);

pub(crate) const EXCEPTIONS: &[Exception] = &[
    ("api/aws-api/src/actions/get_records/parts.rs", &[INDEX], "returns one page and the position after it"),
    ("api/aws-api/src/actions/get_shard_iterator.rs", &[INDEX], "shard iterators contain an index"),
    ("api/aws-api/src/actions/put_record.rs", &[INDEX], "updates the cached end of the shard"),
    ("api/aws-api/src/conversions/read.rs", &[POSITION], "converts shard iterators"),
    ("api/aws-api/src/resources/shard_ends.rs", &[INDEX], "compares a number with the end of its shard"),
    ("api/console/src/browse/place.rs", &[INDEX], "links contain the index of a record"),
    ("api/kafka/src/groups/commits.rs", &[INDEX], "converts a cursor to an offset"),
    ("api/kafka/src/produce.rs", &[INDEX], "remembers where a batch was appended"),
    ("api/record-api/src/chunk.rs", &[INDEX], "the positions of the API contain an index"),
    ("app/backup/src/create/overtaken.rs", &[INDEX], "compares leases with the oldest copied batch"),
    ("app/backup/src/create/shard_copy.rs", &[POSITION], "implements a page source, and probes tiered records"),
    ("app/backup/src/create/shard_copy/decrypted.rs", &[POSITION], "probes one batch without a confirmed end"),
    ("app/backup/src/create/shard_copy/named.rs", &[POSITION], "probes a gap in the tiered records"),
    ("app/backup/src/follow/positions/deleted.rs", &[INDEX], "compares cursors with the oldest copied batch"),
    ("app/backup/src/restore.rs", &[INDEX], "compares cursors with stored batches"),
    ("app/backup/src/restore/data_keys.rs", &[POSITION], "probes one batch for each data key"),
    ("app/backup/src/source.rs", &[POSITION], "implements a page source"),
    ("app/import/src/target.rs", &[INDEX], "examines every log entry, and runs a binary search over indexes"),
    ("app/sql/src/history/plan.rs", &[INDEX], "divides a shard between the archive and the log"),
    ("base/types/src/sequence_number.rs", &[INDEX], "defines the method"),
    ("consumers/consumer-groups/src/work/delivery.rs", &[POSITION], "reopens a tail"),
    ("consumers/consumer-groups/src/work/progress.rs", &[INDEX], "counts the records within a batch"),
    ("consumers/delivery/src/compacted.rs", &[RECORD, POSITION], "reads base batches, which have no positions"),
    ("consumers/delivery/src/error_object.rs", &[RECORD], "constructs a `UserRecord`, which is non-exhaustive"),
    ("consumers/delivery/src/note.rs", &[INDEX], "stored plans contain an index"),
    ("consumers/delivery/src/retry/source.rs", &[RECORD], "compares only the data and time of one record"),
    ("consumers/delivery/src/table.rs", &[RECORD], "constructs a `UserRecord`, which is non-exhaustive"),
    ("consumers/triggers/src/feed.rs", &[POSITION, INDEX], "alternates between pages and shared tails"),
    ("consumers/triggers/src/unfinished.rs", &[POSITION], "remembers where the feed continues"),
    ("data/sink/src/positions.rs", &[INDEX], "the positions stored in tables contain an index"),
    ("data/video/src/cursor.rs", &[POSITION, INDEX], "jumps over the parts of a fragment"),
    ("data/video/src/index.rs", &[POSITION], "scans the end of the log for an index record"),
    ("data/video/src/log.rs", &[POSITION], "continues after a jump"),
    ("data/video/src/record.rs", &[INDEX], "compares a fragment with the result of a search"),
    ("data/video/src/seek.rs", &[POSITION, INDEX], "runs a binary search over indexes"),
    ("data/video/src/upload.rs", &[INDEX], "spaces the updates of the index"),
    ("thalweg/src/commands/admin/extract.rs", &[INDEX], "reads a stored log without a node"),
    ("thalweg/src/commands/bench/kinesis/get.rs", &[INDEX], "detects the end of the backlog"),
    ("thalweg/src/commands/tail/compacted/partition_records.rs", &[RECORD], "constructs a `UserRecord`"),
    ("thalweg/src/commands/tail/partition.rs", &[POSITION], "starts at the index that SeekPartition returns"),
];

/// Restricted names without an exception, and unused exceptions. Each file is a path below `crates/` and its text.
pub(crate) fn violations(files: &[(String, String)], exceptions: &[Exception]) -> Vec<String> {
    let mut used = Vec::new();
    for (path, text) in files.iter().filter(|(path, _)| is_restricted(path)) {
        let code = production_code(text);
        let names = [RECORD, POSITION, INDEX].into_iter().filter(|name| code.iter().any(|line| line.contains(name)));
        used.extend(names.map(|name| (path.as_str(), name)));
    }
    let allowed: Vec<_> =
        exceptions.iter().flat_map(|(path, names, _)| names.iter().map(|name| (*path, *name))).collect();
    let forbidden = used.iter().filter(|entry| !allowed.contains(entry)).map(|(path, name)| {
        format!("{path} names `{name}`: use `ShardReader` and `UserRecord`, or add an exception with its reason")
    });
    let unused = allowed.iter().filter(|entry| !used.contains(entry));
    forbidden.chain(unused.map(|(path, name)| format!("{path} does not name `{name}`: remove the exception"))).collect()
}

fn is_restricted(path: &str) -> bool {
    let is_test = path.trim_end_matches(".rs").split('/').any(|part| part.ends_with("_test") || part == "testing");
    path.contains("/src/") && !is_test && !path.starts_with("client/") && !path.starts_with("log/")
}

/// The lines before the inline test module, without comments. Clippy requires that module to be the last item.
fn production_code(text: &str) -> Vec<&str> {
    let code = text.lines().take_while(|line| !line.ends_with("mod tests {"));
    code.filter(|line| !line.trim_start().starts_with("//")).collect()
}
