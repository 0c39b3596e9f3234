//! The metadata with which a client keeps its traffic in its zone. Nodes of earlier releases ignore it.

/// The caller's zone. The node serves its reads from a nearby replica, and counts the bytes that cross zones.
pub const ZONE_HEADER: &str = "thalweg-zone";
/// Allows a node in another zone to refuse the call with `NOT_LEADER` and the address of a node in the caller's zone.
pub const REDIRECT_HEADER: &str = "thalweg-redirect";
