//! Decides when a tail in a node leaves its leader, and reads on by [paging](super::paging), usually at home. Pure.
//!
//! Each change costs a call and the pages that were on their way. So the tail changes only in a long backlog, and ever
//! more rarely while that does not pay.

/// So many pages of a backlog in a row make a change worth it.
const PAGES_MIN: u32 = 4;
/// After changes that did not pay, the tail waits for at most so many.
const PAGES_MAX: u32 = 1024;

#[derive(Clone, Copy, Debug)]
pub(super) struct Backlog {
    /// Pages of a backlog that have come in a row, from the leader or at home.
    pages: u32,
    /// The number of them after which the tail leaves its leader.
    pages_awaited: u32,
}

impl Default for Backlog {
    fn default() -> Backlog {
        Backlog { pages: 0, pages_awaited: PAGES_MIN }
    }
}

impl Backlog {
    /// Notes a page from the leader. Returns whether to read on at home.
    pub(super) fn on_page(&mut self, is_part_of_backlog: bool) -> bool {
        let pages = if is_part_of_backlog { self.pages + 1 } else { 0 };
        self.pages = pages % self.pages_awaited;
        pages == self.pages_awaited
    }

    pub(super) fn on_page_at_home(&mut self) {
        self.pages = self.pages.saturating_add(1);
    }

    /// Notes that the replica at home has no further page.
    pub(super) fn on_return(&mut self) {
        let has_paid = std::mem::take(&mut self.pages) >= PAGES_MIN;
        self.pages_awaited = if has_paid { PAGES_MIN } else { (2 * self.pages_awaited).min(PAGES_MAX) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goes home, and returns after so many pages. Returns the pages before the change.
    fn visit(backlog: &mut Backlog, pages_at_home: u32) -> usize {
        let before = (1..).find(|_| backlog.on_page(true));
        (0..pages_at_home).for_each(|_| backlog.on_page_at_home());
        backlog.on_return();
        before.unwrap()
    }

    #[test]
    fn a_reader_that_keeps_catching_up_stays_with_the_leader() {
        let mut backlog = Backlog::default();
        assert!((0..100).all(|page| !backlog.on_page(page % PAGES_MIN != 0)));
    }

    #[test]
    fn a_replica_that_lacks_the_backlog_is_tried_ever_more_rarely_until_it_has_it() {
        let mut backlog = Backlog::default();
        let awaited = [0; 10].map(|pages| visit(&mut backlog, pages));
        assert_eq!(awaited, [4, 8, 16, 32, 64, 128, 256, 512, 1024, 1024]);
        assert_eq!([100, 0].map(|pages| visit(&mut backlog, pages)), [1024, 4]);
    }
}
