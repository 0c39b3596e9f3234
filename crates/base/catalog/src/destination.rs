//! Which places the addresses of a delivery need. Rights, backups and commands go by this. Pure.

use thalweg_types::trim_invisible;

use crate::FeatureLevel;

/// The kind of an address, by its scheme.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DestinationKind {
    /// A bucket or a folder, whose error output has the same place. Any unknown address counts as this.
    Storage,
    /// An HTTP endpoint or a search cluster.
    Service,
    /// A table of PostgreSQL.
    Postgres,
    /// A table of Iceberg, whose bucket has a place of its own.
    Iceberg,
}

impl DestinationKind {
    /// The kind of an address as its user wrote it.
    pub fn of(address: &str) -> DestinationKind {
        let (scheme, _) = trim_invisible(address).split_once("://").unwrap_or_default();
        match scheme.to_ascii_lowercase().as_str() {
            "postgres" | "postgresql" => DestinationKind::Postgres,
            "iceberg+http" | "iceberg+https" => DestinationKind::Iceberg,
            scheme if scheme.contains("http") => DestinationKind::Service,
            _ => DestinationKind::Storage,
        }
    }

    /// Whether records become rows.
    pub fn is_table(self) -> bool {
        matches!(self, DestinationKind::Postgres | DestinationKind::Iceberg)
    }
}

/// What decides whether a delivery can load the compacted records of a topic.
#[derive(Clone, Copy, Debug)]
pub struct DeliveryShape {
    /// Where it delivers to.
    pub to: DestinationKind,
    /// Whether its rows have a key.
    pub has_key: bool,
    /// Whether a function transforms its records.
    pub has_function: bool,
    /// The feature level of its cluster.
    pub level: FeatureLevel,
}

impl DeliveryShape {
    /// A load may have to start again, so rows need a key.
    pub(crate) fn loads_compacted(self) -> bool {
        self.level >= FeatureLevel::COMPACTED_LOADS
            && self.to == DestinationKind::Postgres
            && self.has_key
            && !self.has_function
    }
}
