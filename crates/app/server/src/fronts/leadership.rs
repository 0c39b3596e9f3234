//! Tells the fronts whether this node leads the controller, for work that one node of the cluster does.

use tokio::sync::watch;

use crate::core::Core;

/// Changes only with the leader, unlike the image.
pub(super) fn watch(core: &Core) -> watch::Receiver<bool> {
    let (sender, receiver) = watch::channel(false);
    let (id, mut image) = (core.id(), core.image());
    tokio::spawn(async move {
        loop {
            let leads = image.borrow_and_update().controller_leader == Some(id);
            sender.send_if_modified(|known| std::mem::replace(known, leads) != leads);
            tokio::select! {
                biased;
                () = sender.closed() => return,
                changed = image.changed() => if changed.is_err() { return },
            }
        }
    });
    receiver
}
