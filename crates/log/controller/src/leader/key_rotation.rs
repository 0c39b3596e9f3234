//! Applies the catalog's [rules for key files](NodeKeys) to what the nodes have reported to this leader.

use thalweg_catalog::{Catalog, Command, NodeKeys, Refusal};

use super::founders;
use super::hub::Hub;

/// The command that makes new lines of the key file current, if one is due.
pub(super) fn due(catalog: &Catalog, hub: &Hub) -> Option<Command> {
    let soft = hub.soft().borrow().clone();
    let keys = NodeKeys { catalog, connected: &soft.connected, files: &soft.key_files };
    keys.next_change().filter(|_| founders::have_registered(catalog)).map(Command::ChangeEncryption)
}

/// See [`NodeKeys::check_command`].
pub(super) fn check(catalog: &Catalog, hub: &Hub, command: &Command) -> Result<(), Refusal> {
    let soft = hub.soft().borrow().clone();
    NodeKeys { catalog, connected: &soft.connected, files: &soft.key_files }.check_command(command)
}
