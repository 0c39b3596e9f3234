//! Counts the batches of a round against the quotas of their streams.
//!
//! The size of compressed records is known only later. So a round pays for what it has received before it writes, and
//! settles the difference afterwards.
//!
//! Holds: a round is accepted only after the earlier debt of its quotas is paid, however many connections a client opens.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use thalweg_access::Flow;
use thalweg_catalog::Stream;
use tokio::time::{Instant, sleep_until};

use crate::connection::{Pause, Session};
use crate::failure::{Code, Result};
use crate::wire::unpacking::Tally;

/// What a round writes to one stream.
pub(super) struct Bill {
    pub(super) stream: Arc<Stream>,
    /// An estimate of the records' bytes, which is exact unless they are compressed.
    pub(super) prepaid_bytes: usize,
    pub(super) is_paid: bool,
    pub(super) unpacked: Tally,
}

impl Session {
    /// Pays if the quotas accept the bytes at once.
    pub(super) fn try_prepay(&self, bill: &mut Bill) -> bool {
        let paying = self.meter.pay(Flow::Write, &bill.stream.name, bill.prepaid_bytes);
        bill.is_paid = bill.is_paid || paying.now_or_never().is_some();
        bill.is_paid
    }

    /// Waits until the quotas accept the bytes. The wait ends early if another tenant needs the memory of the requests.
    pub(super) async fn prepay(&self, bill: &mut Bill, deadline: Instant) -> Result<()> {
        let stream = &bill.stream.name;
        tokio::select! {
            biased;
            () = self.meter.pay(Flow::Write, stream, bill.prepaid_bytes) => return Ok(()),
            () = sleep_until(deadline) => {}
            () = self.shares.requests.crowding_out_after(Duration::ZERO) => {}
        }
        self.meter.admit(Flow::Write, stream, bill.prepaid_bytes).map_err(|throttle| {
            bill.prepaid_bytes = 0;
            // Clients retry after this code, and know that the batch is not written.
            Code::NotLeader.because(throttle.to_string())
        })
    }

    /// Corrects the estimate, and returns the pause that is due.
    pub(super) fn settle(&self, bill: &mut Bill) -> Option<Pause> {
        let stream = &bill.stream.name;
        let bytes = bill.unpacked.bytes();
        if bytes > bill.prepaid_bytes {
            let _ = self.meter.charge(Flow::Write, stream, bytes - bill.prepaid_bytes);
        } else if bytes < bill.prepaid_bytes {
            self.meter.refund(Flow::Write, stream, bill.prepaid_bytes - bytes);
        }
        bill.prepaid_bytes = bytes;
        self.meter.check(Flow::Write, stream).err().map(|throttle| Pause::new(stream, &throttle))
    }
}
