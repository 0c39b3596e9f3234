//! Whether the log of a group may lack acknowledged entries.

/// What a replica may lack. A fenced one must neither vote nor lead. The greater value is the worse one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fence {
    /// The log has everything that was acknowledged here.
    #[default]
    None,
    /// The proof of the log's end is lost, and nothing shows that entries are missing.
    InDoubt,
    /// Something shows that acknowledged entries or votes are missing.
    Gap,
}

impl Fence {
    /// Whether the replica is fenced.
    pub fn is_up(self) -> bool {
        self != Fence::None
    }
}
