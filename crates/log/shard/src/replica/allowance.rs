//! How much may be written to a shard and read from it in a second, counted by its leader. Pure; time is
//! an argument.
//!
//! Streams may have limits, which fronts enforce and the native API does not. Every front charges the
//! shard's leader before it writes or reads. So the limits hold for the whole cluster, however many nodes
//! a program uses. The cost of a page is known only after the read. It is charged then, if necessary as a
//! debt, which must be paid off before the next page.
//!
//! A record that is larger than the limit of one second is taken after a second without use, and leaves a
//! debt as well.
//!
//! Holds: a shard without limits takes no memory here. When the limits change, the new ones start unused.

use std::time::Instant;

use thalweg_types::Bucket;

/// The debt beyond which reads are not charged: ten of the largest pages.
const READ_DEBT_BYTES_MAX: f64 = 100.0 * 1024.0 * 1024.0;

/// Units a second; infinite where there is no limit.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Rates {
    pub(crate) write_bytes: f64,
    pub(crate) write_records: f64,
    pub(crate) read_bytes: f64,
    pub(crate) read_calls: f64,
}

/// What a front wants to do, or has done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Charge {
    /// Bytes of each record to be written.
    pub(crate) records: Vec<u32>,
    /// Whether a page is to be read.
    pub(crate) reads: bool,
    /// Bytes that were read.
    pub(crate) bytes_read: u64,
}

/// The outcome of a charge.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Charged {
    /// Positions in the charge of the records for which there is no room.
    pub(crate) refused_records: Vec<u32>,
    pub(crate) read_refused: bool,
}

/// One shard's recent use.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Allowance {
    /// The limits that the buckets were made for.
    rates: Rates,
    write_bytes: Bucket,
    write_records: Bucket,
    read_bytes: Bucket,
    read_calls: Bucket,
}

impl Allowance {
    fn unused(rates: &Rates, now: Instant) -> Allowance {
        Allowance {
            rates: *rates,
            write_bytes: Bucket::full(rates.write_bytes, now),
            write_records: Bucket::full(rates.write_records, now),
            read_bytes: Bucket::full(rates.read_bytes, now),
            read_calls: Bucket::full(rates.read_calls, now),
        }
    }

    /// Counts a charge against a shard. `of` keeps the shard's recent use.
    pub(crate) fn charge(of: &mut Option<Box<Allowance>>, rates: &Rates, charge: &Charge, now: Instant) -> Charged {
        let allowance = of.get_or_insert_with(|| Box::new(Allowance::unused(rates, now)));
        if allowance.rates != *rates {
            **allowance = Allowance::unused(rates, now);
        }
        // Pages that were read at the same time may add up, but charges alone must not block readers indefinitely.
        if allowance.read_bytes.content() > -READ_DEBT_BYTES_MAX {
            allowance.read_bytes.take(charge.bytes_read as f64);
        }
        let refused =
            (0u32..).zip(&charge.records).filter(|(_, bytes)| !allowance.allows_record(f64::from(**bytes), now));
        Charged {
            refused_records: refused.map(|(place, _)| place).collect(),
            read_refused: charge.reads && !allowance.allows_read(now),
        }
    }

    fn allows_record(&mut self, bytes: f64, now: Instant) -> bool {
        let fits = self.write_records.has(1.0, self.rates.write_records, now)
            && self.write_bytes.has(bytes, self.rates.write_bytes, now);
        if fits {
            self.write_records.take(1.0);
            self.write_bytes.take(bytes);
        }
        fits
    }

    fn allows_read(&mut self, now: Instant) -> bool {
        let fits = self.read_calls.has(1.0, self.rates.read_calls, now)
            && self.read_bytes.has(0.0, self.rates.read_bytes, now);
        if fits {
            self.read_calls.take(1.0);
        }
        fits
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const NONE: Rates = Rates {
        write_bytes: f64::INFINITY,
        write_records: f64::INFINITY,
        read_bytes: f64::INFINITY,
        read_calls: f64::INFINITY,
    };

    fn reads(of: &mut Option<Box<Allowance>>, rates: &Rates, now: Instant) -> usize {
        let read = Charge { reads: true, ..Charge::default() };
        (0..100).filter(|_| !Allowance::charge(of, rates, &read, now).read_refused).count()
    }

    #[test]
    fn limits_that_change_hold_at_once() {
        let (mut shard, now) = (None, Instant::now());
        let few = Rates { read_calls: 5.0, ..NONE };
        assert_eq!(reads(&mut shard, &few, now), 5);
        assert_eq!(reads(&mut shard, &Rates { read_calls: 60.0, ..NONE }, now), 60);
        assert_eq!(reads(&mut shard, &Rates { write_records: 1.0, ..NONE }, now), 100);
        assert_eq!(reads(&mut shard, &few, now), 5, "what was without limit before has one now");
        assert_eq!(reads(&mut shard, &few, now + Duration::from_secs(1)), 5);
    }

    #[test]
    fn refused_records_are_named_by_their_positions_and_cost_nothing() {
        let (mut shard, now) = (None, Instant::now());
        let rates = Rates { write_bytes: 1_000.0, write_records: 3.0, ..NONE };
        let charge = Charge { records: vec![990, 20, 5, 5, 0], ..Charge::default() };
        let charged = Allowance::charge(&mut shard, &rates, &charge, now);
        assert_eq!(charged.refused_records, [1, 4], "the second is too large, the fifth one too many");
    }

    #[test]
    fn a_record_beyond_the_rate_needs_a_full_second_and_is_paid_off_before_the_next() {
        let (mut shard, now) = (None, Instant::now());
        let rates = Rates { write_bytes: 1_000.0, ..NONE };
        let mut refused = |bytes: u32, ms| {
            let (charge, at) = (Charge { records: vec![bytes], ..Charge::default() }, now + Duration::from_millis(ms));
            !Allowance::charge(&mut shard, &rates, &charge, at).refused_records.is_empty()
        };
        assert!(!refused(10_000, 0));
        assert!(refused(1, 8_900));
        assert!(!refused(500, 10_000), "nine seconds of debt, and one in hand");
        assert!(refused(10_000, 10_100));
        assert!(!refused(10_000, 10_600));
    }

    #[test]
    fn a_page_is_paid_off_before_the_next() {
        let (mut shard, now) = (None, Instant::now());
        let rates = Rates { read_bytes: 2.0, ..NONE };
        let after = |shard: &mut Option<Box<Allowance>>, ms| {
            let read = Charge { reads: true, ..Charge::default() };
            Allowance::charge(shard, &rates, &read, now + Duration::from_millis(ms)).read_refused
        };
        assert!(!after(&mut shard, 0));
        Allowance::charge(&mut shard, &rates, &Charge { bytes_read: 10, ..Charge::default() }, now);
        assert!(after(&mut shard, 3_900));
        assert!(!after(&mut shard, 4_100));
    }
}
