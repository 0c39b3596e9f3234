//! The newest values of one metric, in steps of one length. Pure.
//!
//! Holds: its size is fixed, and a step without a sample is NaN.

use thalweg_types::UnixMillis;

/// How often the nodes are sampled.
pub(crate) const INTERVAL_MS: u64 = 10_000;
/// Ten minutes, an hour and a day.
pub(crate) const RESOLUTIONS: [Resolution; 3] = [
    Resolution { step_ms: INTERVAL_MS, steps: 60 },
    Resolution { step_ms: 30_000, steps: 120 },
    Resolution { step_ms: 600_000, steps: 144 },
];

#[derive(Clone, Copy, Debug)]
pub(crate) struct Resolution {
    pub(crate) step_ms: u64,
    pub(crate) steps: usize,
}

/// How the samples of one step become its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Aggregate {
    Mean,
    Max,
}

pub(crate) struct Ring {
    pub(crate) step_ms: u64,
    /// Steps are counted from the epoch, and step `n` is at `n % len`.
    values: Box<[f32]>,
    newest: u64,
    samples_in_newest: u32,
}

impl Ring {
    pub(crate) fn new(Resolution { step_ms, steps }: Resolution) -> Ring {
        Ring { step_ms, values: vec![f32::NAN; steps].into(), newest: 0, samples_in_newest: 0 }
    }

    /// If the clock was set back, the steps that now lie in the future are dropped.
    pub(crate) fn add(&mut self, at: UnixMillis, sample: f32, aggregate: Aggregate) {
        let step = at.0 / self.step_ms;
        let len = self.values.len() as u64;
        if step != self.newest {
            for passed in (step.min(self.newest) + 1..=step.max(self.newest)).take(self.values.len()) {
                self.values[(passed % len) as usize] = f32::NAN;
            }
            self.newest = step;
            self.samples_in_newest = 0;
        }
        self.samples_in_newest += 1;
        let value = &mut self.values[(step % len) as usize];
        *value = match aggregate {
            _ if self.samples_in_newest == 1 => sample,
            Aggregate::Mean => *value + (sample - *value) / self.samples_in_newest as f32,
            Aggregate::Max => value.max(sample),
        };
    }

    /// Takes the value that another node has for a step, unless this ring has its own.
    pub(crate) fn fill(&mut self, at: UnixMillis, value: f32) {
        let step = at.0 / self.step_ms;
        let len = self.values.len() as u64;
        if step > self.newest {
            self.add(at, value, Aggregate::Max);
        } else if step + len > self.newest && self.values[(step % len) as usize].is_nan() {
            self.values[(step % len) as usize] = value;
        }
    }

    /// The values up to the step of `until`, and when the first of them begins.
    pub(crate) fn read(&self, until: UnixMillis) -> (UnixMillis, Vec<f32>) {
        let last = until.0 / self.step_ms;
        let len = self.values.len() as u64;
        let first = (last + 1).saturating_sub(len);
        let value = |step: u64| match step <= self.newest && step + len > self.newest {
            true => self.values[(step % len) as usize],
            false => f32::NAN,
        };
        (UnixMillis(first * self.step_ms), (first..=last).map(value).collect())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SMALL: Resolution = Resolution { step_ms: 10, steps: 4 };

    #[test]
    fn a_clock_that_is_set_back_leaves_no_value_of_the_future() {
        let mut ring = Ring::new(SMALL);
        [100, 110, 120, 130, 110].into_iter().for_each(|at| ring.add(UnixMillis(at), at as f32, Aggregate::Max));
        assert_eq!(format!("{:?}", ring.read(UnixMillis(110)).1), "[NaN, NaN, 100.0, 110.0]");
    }

    proptest! {
        #[test]
        fn a_step_has_the_aggregate_of_its_own_samples_or_is_a_gap(
            samples in proptest::collection::vec((prop_oneof![4 => 0..8_u64, 1 => 0..90_u64], 0.0..100.0_f32), 0..40),
            later in 0..60_u64,
            is_mean: bool,
        ) {
            let mut ring = Ring::new(SMALL);
            let mut all = Vec::new();
            let mut now = 0;
            for (pause, sample) in samples {
                now += pause;
                ring.add(UnixMillis(now), sample, if is_mean { Aggregate::Mean } else { Aggregate::Max });
                all.push((now / 10, sample));
            }
            let (start, values) = ring.read(UnixMillis(now + later));
            for (step, value) in (start.0 / 10..).zip(values) {
                let own: Vec<f32> = all.iter().filter(|(at, _)| *at == step).map(|(_, sample)| *sample).collect();
                let mean = own.iter().sum::<f32>() / own.len() as f32;
                let wanted = if is_mean { mean } else { own.iter().copied().fold(0.0, f32::max) };
                prop_assert_eq!(value.is_nan(), own.is_empty());
                prop_assert!(own.is_empty() || (value - wanted).abs() < 0.01);
            }
        }
    }
}
