//! The operations on lease tables.

use crate::refusal::excerpt;
use crate::{Refusal, RefusalKind};

macro_rules! operations {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// An operation, named as in DynamoDB. Its request and its answer are DynamoDB's JSON.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Operation { $($(#[$doc])* $name,)* }

        impl Operation {
            /// All operations.
            pub const ALL: &'static [Operation] = &[$(Operation::$name,)*];

            /// Its name on the wire, and as an action of access keys.
            pub fn name(self) -> &'static str {
                match self { $(Operation::$name => stringify!($name),)* }
            }
        }
    };
}

operations! {
    /// Creates a table, which is active at once.
    CreateTable,
    /// Adds or deletes the index, or changes the protection against deletion and the recorded settings.
    UpdateTable,
    /// Deletes a table with its items.
    DeleteTable,
    /// The key, the index and the size of a table.
    DescribeTable,
    /// The names of tables.
    ListTables,
    /// Records whether recovery to a point in time is wanted. The KCL does not start if this is refused.
    UpdateContinuousBackups,
    /// Gives a table a policy.
    PutResourcePolicy,
    /// The policy of a table.
    GetResourcePolicy,
    /// Removes the policy of a table.
    DeleteResourcePolicy,
    /// Creates or replaces an item.
    PutItem,
    /// Creates an item, or changes some of its attributes.
    UpdateItem,
    /// Deletes an item.
    DeleteItem,
    /// Writes several items, or none.
    TransactWriteItems,
    /// Reads an item.
    GetItem,
    /// Reads a page of a table.
    Scan,
    /// Reads a page of the items that have one value in the index.
    Query,
    /// Not of DynamoDB: the policies of all tables, by their names.
    ListPolicies,
    /// Not of DynamoDB: `Table`, `Policy` and all `Items` of `TableName` at one moment.
    SaveTable,
    /// Not of DynamoDB: creates `TableName` with `Items` in one step, and with `Table` and `Policy` if they are given. With
    /// `Replace`, an existing table gives way, and passes on its policy if none is given.
    LoadTable,
    /// What `UpdateContinuousBackups` has recorded.
    DescribeContinuousBackups,
    /// Records the attribute with the time of expiry. No item expires.
    UpdateTimeToLive,
    /// What `UpdateTimeToLive` has recorded.
    DescribeTimeToLive,
    /// Adds or replaces tags of a table.
    TagResource,
    /// Removes tags of a table.
    UntagResource,
    /// The tags of a table.
    ListTagsOfResource,
    /// Not of DynamoDB: the checkpoints in the tables after `ExclusiveStartTableName`, for the nodes.
    ListLeases,
}

impl Operation {
    /// The operation with this name.
    pub fn by_name(name: &str) -> Result<Operation, Refusal> {
        Operation::ALL.iter().copied().find(|operation| operation.name() == name).ok_or_else(|| unknown(name))
    }

    /// As [`Operation::by_name`], for the operations that DynamoDB has too.
    pub fn of_dynamodb(name: &str) -> Result<Operation, Refusal> {
        match Operation::by_name(name)? {
            Operation::ListPolicies | Operation::ListLeases | Operation::SaveTable | Operation::LoadTable => {
                Err(unknown(name))
            }
            operation => Ok(operation),
        }
    }

    /// Whether it creates, changes or deletes a table as a whole.
    pub fn changes_table(self) -> bool {
        use Operation::*;
        matches!(self, CreateTable | UpdateTable | DeleteTable | LoadTable | PutResourcePolicy | DeleteResourcePolicy)
            || matches!(self, UpdateContinuousBackups | UpdateTimeToLive | TagResource | UntagResource)
    }

    /// Whether it writes one item.
    pub fn writes_item(self) -> bool {
        matches!(self, Operation::PutItem | Operation::UpdateItem | Operation::DeleteItem)
    }
}

fn unknown(name: &str) -> Refusal {
    let refusal = Refusal::unsupported(format_args!("The operation {}", excerpt(name)));
    Refusal { kind: RefusalKind::UnknownOperation, ..refusal }
}
