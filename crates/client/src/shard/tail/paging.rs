//! A tail inside a node requests a backlog page by page, from the node's own replica if there is one.
//!
//! An open tail receives pages until its flow-control window is full, and a node cannot afford that for every shard of a
//! slow client. A tail that is paging holds no records while it is not polled.
//!
//! Holds: paging only returns pages after which more follow. The end of a backlog and all errors come from an open tail.

use std::pin::pin;
use std::time::Duration;

use thalweg_proto::v1;
use tokio::time::timeout;

use super::{Decode, Tail, TailStage};
use crate::fronts::home::{READ_TIMEOUT, is_part_of_backlog};
use crate::shard::read::{PageForm, Position, ReadOptions, ReadPage, fetch_page};

/// A reader that takes longer to accept a page does not benefit from an open tail.
const STALLED_AFTER: Duration = Duration::from_millis(250);

/// Waits for `delivery`, which passes the records of the tail's last page on. If that stalls, a tail inside a node changes
/// to paging. The delivery of a heartbeat must not wait: a reopened tail begins with one, and might never get past it.
pub async fn while_delivering<T>(tail: &mut Tail, delivery: impl Future<Output = T>) -> T {
    let mut delivery = pin!(delivery);
    if matches!(tail.stage, TailStage::OpenTail(_)) && tail.can_page() {
        match timeout(STALLED_AFTER, &mut delivery).await {
            Ok(delivered) => return delivered,
            Err(_) => drop(tail.request_page()),
        }
    }
    delivery.await
}

/// Limits the size of the pages that the tail requests from now on. A larger batch still comes alone.
pub fn limit_paging(tail: &mut Tail, page_bytes: u32) {
    tail.paging_bytes_max = page_bytes;
}

impl Tail {
    /// For a new tail in a node that may well begin in a backlog: it requests a single page first.
    #[must_use]
    pub fn beginning_at_home(mut self) -> Tail {
        self.request_page();
        self
    }

    /// Lets later pages of a backlog have so many bytes, if that is more than the options say.
    pub(crate) fn set_home_page_bytes(&mut self, bytes: u32) {
        self.home_page_bytes = bytes.max(self.options.max_bytes);
    }

    pub(crate) fn is_paging(&self) -> bool {
        matches!(self.stage, TailStage::Paging(_))
    }

    /// A subscriber keeps its place at the leader only while its tail is open.
    fn can_page(&self) -> bool {
        self.client.home_address().is_some() && self.options.subscriber.is_none() && self.position != Position::Latest
    }

    /// Makes the next poll request a single page, and closes an open tail. Returns whether that is possible.
    pub(super) fn request_page(&mut self) -> bool {
        let Some(stream) = self.stream.filter(|_| self.can_page()) else { return false };
        let (client, routing, shard, position) = (self.client.clone(), self.routing.clone(), self.shard, self.position);
        let max_bytes = self.home_page_bytes.min(self.paging_bytes_max);
        self.stage = TailStage::Paging(Box::pin(async move {
            let is_at_home = routing
                .image()
                .zip(client.home_address())
                .is_some_and(|(image, home)| image.has_replica_at(shard, home));
            // A follower that is behind would place a time too early.
            if is_at_home && !matches!(position, Position::AtTime(_)) {
                return client.page_at_home(stream, shard, position, max_bytes).await;
            }
            let options = ReadOptions { incarnation: Some(stream), max_bytes, ..ReadOptions::default() };
            let page = fetch_page(&client, &routing, shard, position, options, PageForm::default());
            timeout(READ_TIMEOUT, page).await.ok()?.ok().filter(is_part_of_backlog)
        }));
        true
    }

    /// Without an intact page, the tail is opened again.
    pub(super) fn take_requested<R, T>(
        &mut self,
        page: Option<v1::ReadResponse>,
        decode: &Decode<'_, R, T>,
    ) -> Option<(ReadPage<R>, T)> {
        let taken = page.and_then(|page| self.take(page, decode).ok());
        if matches!(self.stage, TailStage::Ended) {
            return taken;
        }
        if taken.is_some() && self.request_page() {
            self.backlog.on_page_at_home();
        } else {
            self.backlog.on_return();
            self.stage = self.opening(Duration::ZERO);
        }
        taken
    }
}
