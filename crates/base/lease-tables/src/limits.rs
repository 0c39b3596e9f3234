//! The bounds of lease tables. Sizes are those of the JSON in which DynamoDB sends items; a lease has about 500 bytes.
//!
//! Replicas check the bounds of the state when they apply a write, so a change of one needs a feature level.

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;

/// Most tables of a cluster.
pub const TABLES_MAX: usize = 1_000;
/// Most bytes of all tables together. A snapshot of them must fit into a segment of the write-ahead log.
pub const TOTAL_BYTES_MAX: usize = 24 * MIB;
/// Most bytes of one table, so that one message can save or load it.
pub const TABLE_BYTES_MAX: usize = 12 * MIB;
/// The last part in so many of both sizes takes no new item. It is left to existing leases, which grow when a worker
/// takes them or saves a checkpoint.
pub const RESERVED_PART: usize = 6;
/// Most bytes of an item.
pub const ITEM_BYTES_MAX: usize = 64 * KIB;
/// What an item counts for besides its JSON and its key: the memory that finds it.
pub(crate) const ITEM_OVERHEAD_BYTES: usize = 64;
/// Most bytes of a key, in a table or in its index.
pub const KEY_BYTES_MAX: usize = 2 * KIB;
/// Most bytes of the name of a key attribute or of an index.
pub const NAME_BYTES_MAX: usize = 255;
/// Most lists and maps inside each other.
pub const VALUE_DEPTH_MAX: usize = 16;
/// Most bytes of a request, unless it loads a table.
pub const REQUEST_BYTES_MAX: usize = MIB;
/// Most JSON values in a request, apart from the items that it loads. A parsed value can take 600 bytes of memory.
pub const REQUEST_VALUES_MAX: usize = 16_384;
/// Most bytes of an expression.
pub const EXPRESSION_BYTES_MAX: usize = 4 * KIB;
/// Most parentheses and negations inside each other.
pub const EXPRESSION_DEPTH_MAX: usize = 12;
/// Most bytes that the placeholders of the expressions about one item stand for, counting each use.
pub const SUBSTITUTED_BYTES_MAX: usize = 2 * ITEM_BYTES_MAX;
/// Most items of a transaction.
pub const TRANSACTION_ITEMS_MAX: usize = 100;
/// How many transactions are recognised by their token when they are sent again.
pub const TOKENS_MAX: usize = 1_000;
/// For how long, in milliseconds.
pub const TOKEN_LIFE_MS: u64 = 10 * 60 * 1_000;
/// A page ends when it has examined so many bytes.
pub const PAGE_BYTES_MAX: usize = MIB;
/// Most bytes of the policy of a table.
pub const POLICY_BYTES_MAX: usize = 20 * KIB;
/// Most bytes of the policies of all tables. Each node reads them all.
pub const POLICIES_BYTES_MAX: usize = MIB;
/// Most tags of a table.
pub const TAGS_MAX: usize = 50;
/// What a tag counts for besides its key and its value.
pub(crate) const TAG_OVERHEAD_BYTES: usize = 16;
/// Most bytes of the tags and the other recorded texts of all tables.
pub const RECORDED_BYTES_MAX: usize = MIB;
/// Most writes that share an entry of the log.
pub const WRITES_PER_ENTRY_MAX: usize = 128;

/// The part of a limit on all tables that the tables of one access key can use: seven eighths, as in a node's pools.
pub const fn per_key(limit: usize) -> usize {
    limit * 7 / 8
}
