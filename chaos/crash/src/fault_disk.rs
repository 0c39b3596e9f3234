//! A disk that counts its operations and injects a fault at a chosen one.
//!
//! It wraps any [`Disk`]. Every call that changes something is a step. A plan names one step and its
//! fault. All other steps work normally, but after a power cut all of them fail.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use thalweg_wal::{Disk, DiskFile, OpenMode};

/// Kind of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Step {
    /// Creates a file.
    Create,
    /// Writes to a file.
    Write,
    /// Syncs a file.
    Sync,
    /// Reserves space.
    Allocate,
    /// Renames a file.
    Rename,
    /// Removes a file.
    Remove,
    /// Syncs a directory.
    SyncDir,
    /// Puts entries into the record store.
    Put,
    /// Commits to the record store.
    Commit,
    /// Frees space of the record store.
    Reclaim,
}

/// Number of steps of each kind.
pub type Counts = BTreeMap<Step, u64>;

/// What happens at the chosen step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Fault {
    /// The step is not executed and returns an I/O error.
    ErrorBefore,
    /// The step is executed but returns an I/O error.
    ErrorAfter,
    /// Half of a write is executed, then an I/O error is returned.
    ErrorHalf,
    /// The step is not executed, because no space is left.
    Full,
    /// Half of a write is executed, then no space is left.
    FullHalf,
    /// The power fails before the step.
    CutBefore,
    /// The power fails after the step.
    CutAfter,
    /// Half of a write is executed, then the power fails.
    CutHalf,
    /// The power fails during the step. This needs a real file system that can be cut.
    CutDuring,
}

impl Fault {
    /// All faults that the disk can inject without external help.
    pub const ALL: [Fault; 8] = [
        Fault::ErrorBefore,
        Fault::ErrorAfter,
        Fault::ErrorHalf,
        Fault::Full,
        Fault::FullHalf,
        Fault::CutBefore,
        Fault::CutAfter,
        Fault::CutHalf,
    ];

    /// Whether the fault is a power failure, which ends everything.
    pub fn is_cut(self) -> bool {
        matches!(self, Fault::CutBefore | Fault::CutAfter | Fault::CutHalf)
    }

    fn is_half(self) -> bool {
        matches!(self, Fault::ErrorHalf | Fault::FullHalf | Fault::CutHalf)
    }

    fn is_done(self) -> bool {
        matches!(self, Fault::ErrorAfter | Fault::CutAfter)
    }

    /// Whether the fault is possible at this kind of step.
    pub fn fits(self, step: Step) -> bool {
        let takes_space = matches!(step, Step::Create | Step::Write | Step::Allocate);
        match self {
            Fault::ErrorHalf | Fault::CutHalf => step == Step::Write,
            Fault::FullHalf => step == Step::Write,
            Fault::Full => takes_space,
            _ => true,
        }
    }

    fn error(self) -> io::Error {
        match self {
            Fault::Full | Fault::FullHalf => io::ErrorKind::StorageFull.into(),
            _ => io::Error::from_raw_os_error(5),
        }
    }
}

/// Called when the planned step occurs.
pub type OnStrike = Arc<dyn Fn() + Send + Sync>;

/// A fault at a certain step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// Counts only steps of this kind; `None` counts all.
    pub step: Option<Step>,
    /// Index of the step, from 0.
    pub nth: u64,
    /// The fault.
    pub fault: Fault,
}

#[derive(Default)]
struct State {
    counts: Counts,
    counted: u64,
    plan: Option<Plan>,
    struck: Option<Step>,
    is_off: bool,
    /// Whether the power is failing. Steps that have not returned yet must not succeed.
    is_going: bool,
    /// Permanent errors, by kind of step.
    failing: BTreeMap<Step, io::ErrorKind>,
    read_errors: bool,
    /// Delay of every sync.
    sync_delay: Duration,
    on_strike: Option<OnStrike>,
}

/// Faults of a node. Its disk, its files and its record store share them and form one sequence of steps.
#[derive(Clone, Default)]
pub struct Faults(Arc<Mutex<State>>);

/// How to execute a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum How {
    Whole,
    /// With this fault.
    Faulty(Fault),
}

impl Faults {
    /// Sets the next fault. Steps are counted from this call on.
    pub fn plan(&self, plan: Plan) {
        let mut state = self.0.lock();
        (state.plan, state.counted, state.struck) = (Some(plan), 0, None);
    }

    /// Sets a callback that runs during the planned step, before the step fails. No lock is held then.
    pub fn on_strike(&self, act: OnStrike) {
        self.0.lock().on_strike = Some(act);
    }

    /// The step at which the fault happened, if it did.
    pub fn struck(&self) -> Option<Step> {
        self.0.lock().struck
    }

    /// Number of steps of each kind so far.
    pub fn counts(&self) -> Counts {
        self.0.lock().counts.clone()
    }

    /// Makes every step of a kind fail; `None` ends this.
    pub fn fail_all(&self, step: Step, error: Option<io::ErrorKind>) {
        let failing = &mut self.0.lock().failing;
        match error {
            Some(error) => failing.insert(step, error),
            None => failing.remove(&step),
        };
    }

    /// Sets whether all reads fail.
    pub fn fail_reads(&self, fail: bool) {
        self.0.lock().read_errors = fail;
    }

    /// Sets the duration of every sync.
    pub fn delay_syncs(&self, delay: Duration) {
        self.0.lock().sync_delay = delay;
    }

    /// Counts a step and returns how to execute it.
    pub(crate) fn step(&self, step: Step) -> io::Result<How> {
        let (fault, act) = {
            let mut state = self.0.lock();
            if state.is_off {
                return Err(io::Error::from_raw_os_error(5));
            }
            *state.counts.entry(step).or_default() += 1;
            if let Some(kind) = state.failing.get(&step) {
                return Err((*kind).into());
            }
            let Some(plan) = state.plan.clone().filter(|plan| plan.step.is_none_or(|wanted| wanted == step)) else {
                return Ok(How::Whole);
            };
            state.counted += 1;
            if state.counted != plan.nth + 1 {
                return Ok(How::Whole);
            }
            state.struck = Some(step);
            state.is_off = plan.fault.is_cut();
            state.is_going |= state.is_off;
            (plan.fault, state.on_strike.clone())
        };
        if fault == Fault::CutDuring {
            self.0.lock().is_going = true;
            act.iter().for_each(|act| act());
            return Ok(How::Whole);
        }
        // The caller executes its part of the step first. The callback is the fault itself.
        if let Some(act) = act.filter(|_| !fault.is_done() && !fault.is_half()) {
            act();
        }
        Ok(How::Faulty(fault))
    }

    /// Ends a step with a fault.
    pub(crate) fn end(&self, fault: Fault) -> io::Error {
        let act = self.0.lock().on_strike.clone();
        if let Some(act) = act.filter(|_| fault.is_done() || fault.is_half()) {
            act();
        }
        fault.error()
    }

    /// Cuts the power: calls `cut`, and makes all steps fail that have not returned yet.
    ///
    /// A machine without power acknowledges nothing, but a file system that is being shut down may. On
    /// XFS of Linux 6.18, an `fdatasync` during the shutdown can return success.
    pub fn cut(&self, cut: impl FnOnce()) {
        self.0.lock().is_going = true;
        cut();
        self.0.lock().is_off = true;
    }

    fn check_power<T>(&self, done: T) -> io::Result<T> {
        if self.0.lock().is_going { Err(io::Error::from_raw_os_error(5)) } else { Ok(done) }
    }

    /// Executes a step that cannot be done by halves.
    pub(crate) fn around<T>(&self, step: Step, run: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        match self.step(step)? {
            How::Whole => run().and_then(|done| self.check_power(done)),
            How::Faulty(fault) if fault.is_done() => {
                run()?;
                Err(self.end(fault))
            }
            How::Faulty(fault) => Err(fault.error()),
        }
    }

    fn check_read(&self) -> io::Result<()> {
        let state = self.0.lock();
        if state.is_off || state.read_errors { Err(io::Error::from_raw_os_error(5)) } else { Ok(()) }
    }

    fn sync_delay(&self) -> Duration {
        self.0.lock().sync_delay
    }
}

/// A disk with injected faults.
pub struct FaultDisk {
    inner: Arc<dyn Disk>,
    faults: Faults,
}

struct FaultFile {
    inner: Arc<dyn DiskFile>,
    faults: Faults,
}

impl FaultDisk {
    /// Wraps a disk.
    pub fn new(inner: Arc<dyn Disk>, faults: &Faults) -> FaultDisk {
        FaultDisk { inner, faults: faults.clone() }
    }
}

impl Disk for FaultDisk {
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.faults.check_read()?;
        self.inner.create_dir_all(dir)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let open = || self.inner.open(path, mode);
        let inner = match mode {
            OpenMode::CreateNew => self.faults.around(Step::Create, open)?,
            OpenMode::Read | OpenMode::ReadWrite => {
                self.faults.check_read()?;
                open()?
            }
        };
        Ok(Arc::new(FaultFile { inner, faults: self.faults.clone() }))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.faults.check_read()?;
        self.inner.list(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.faults.around(Step::Rename, || self.inner.rename(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.faults.around(Step::Remove, || self.inner.remove(path))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.faults.around(Step::SyncDir, || self.inner.sync_dir(dir))
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        self.inner.free_bytes(dir)
    }
}

/// The first half of the bytes to write.
fn half_of(parts: &[IoSlice<'_>]) -> Vec<u8> {
    let all: Vec<u8> = parts.iter().flat_map(|part| part.iter().copied()).collect();
    let half = all.len() / 2;
    all[..half].to_vec()
}

impl FaultFile {
    /// Calls `write` with all of the parts, with half of their bytes, or not at all.
    fn write(&self, parts: &[IoSlice<'_>], write: impl FnOnce(&[IoSlice<'_>]) -> io::Result<()>) -> io::Result<()> {
        match self.faults.step(Step::Write)? {
            How::Whole => {
                write(parts)?;
                self.faults.check_power(())
            }
            How::Faulty(fault) if fault.is_half() => {
                write(&[IoSlice::new(&half_of(parts))])?;
                Err(self.faults.end(fault))
            }
            How::Faulty(fault) if fault.is_done() => {
                write(parts)?;
                Err(self.faults.end(fault))
            }
            How::Faulty(fault) => Err(fault.error()),
        }
    }
}

impl DiskFile for FaultFile {
    fn write_vectored_at(&self, parts: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        self.write(parts, |parts| self.inner.write_vectored_at(parts, offset))
    }

    fn write_uncached_at(&self, parts: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        self.write(parts, |parts| self.inner.write_uncached_at(parts, offset))
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.faults.check_read()?;
        self.inner.read_at(buf, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        let delay = self.faults.sync_delay();
        if !delay.is_zero() {
            wait(delay);
        }
        self.faults.around(Step::Sync, || self.inner.sync_data())
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.faults.around(Step::Allocate, || self.inner.allocate(len))
    }

    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.faults.around(Step::Write, || self.inner.set_len(len))
    }
}

/// Sleeps, for slow disks and for cuts at a random time.
#[allow(clippy::disallowed_methods)]
pub(crate) fn wait(delay: Duration) {
    std::thread::sleep(delay);
}
