//! Coalesces the refreshes of open tabs (single-flight), so that ten tabs cost what one costs.
//!
//! Holds: an answer is shared only among requests of one viewer for one address, and only for [`SHARED_FOR`].

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::Instant;

use crate::answer::Answer;
use crate::viewers::Viewer;

const SHARED_FOR: Duration = Duration::from_secs(2);
const ANSWERS_MAX: usize = 128;

/// An answer with the time at which it was complete.
type Slot = Arc<OnceCell<(Answer, Instant)>>;

#[derive(Default)]
pub(crate) struct Refreshes(Mutex<Vec<(Viewer, String, Slot)>>);

impl Refreshes {
    pub(crate) async fn answer(&self, viewer: &Viewer, address: &str, render: impl Future<Output = Answer>) -> Answer {
        self.slot(viewer, address).get_or_init(|| async { (render.await, Instant::now()) }).await.0.clone()
    }

    fn slot(&self, viewer: &Viewer, address: &str) -> Slot {
        self.forget_old();
        let mut slots = self.0.lock();
        if let Some((.., slot)) = slots.iter().find(|(known, asked, _)| known == viewer && asked == address) {
            return slot.clone();
        }
        let slot = Slot::default();
        if slots.len() < ANSWERS_MAX {
            slots.push((viewer.clone(), address.to_owned(), slot.clone()));
        }
        slot
    }

    pub(crate) fn forget_old(&self) {
        let is_in_use =
            |slot: &Slot| slot.get().map_or(Arc::strong_count(slot) > 1, |(_, at)| at.elapsed() < SHARED_FOR);
        self.0.lock().retain(|(.., slot)| is_in_use(slot));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use thalweg_access::Peer;

    use super::*;
    use crate::query::Link;

    #[tokio::test(start_paused = true)]
    async fn tabs_of_one_viewer_share_an_answer_and_other_viewers_do_not() {
        let (refreshes, renders) = (Refreshes::default(), AtomicU32::new(0));
        let peer = Peer { ip: [127, 0, 0, 1].into(), secure: false };
        let refresh = async |key: &str| {
            let render = async {
                renders.fetch_add(1, Ordering::Relaxed);
                tokio::time::sleep(SHARED_FOR * 2).await;
                Answer::redirect(&Link::to(""))
            };
            refreshes.answer(&Viewer { key: Some(key.to_owned()), peer }, "cluster", render).await
        };
        futures::future::join_all((0..20).map(|_| refresh("a"))).await;
        refresh("a").await;
        assert_eq!(renders.load(Ordering::Relaxed), 1);
        refresh("b").await;
        refresh("a").await;
        assert_eq!(renders.load(Ordering::Relaxed), 3);
    }
}
