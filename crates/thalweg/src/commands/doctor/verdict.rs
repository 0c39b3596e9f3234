//! The thresholds of the checks, and the advice for values beyond them. Pure functions: values in, verdicts out.

use thalweg_server::{Sealed, SealingError};

use crate::host::SyncProbe;
use crate::human;

/// The result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rating {
    /// No problem found.
    Good,
    /// A node runs here, but slower or less reliably than it could.
    Warns,
    /// A node should not run here.
    Fails,
}

impl Rating {
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Rating::Good => "ok",
            Rating::Warns => "warning",
            Rating::Fails => "FAIL",
        }
    }
}

/// One check with its result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct MachineCheck {
    pub(super) name: String,
    pub(super) verdict: Rating,
    /// The value that was found.
    pub(super) found: String,
    /// What to do; `None` if the verdict is good.
    pub(super) advice: Option<String>,
}

impl MachineCheck {
    /// A check; the advice is kept only if the verdict is not good.
    fn new(name: impl Into<String>, verdict: Rating, found: impl Into<String>, advice: &str) -> MachineCheck {
        let advice = (verdict != Rating::Good).then(|| advice.to_owned());
        MachineCheck { name: name.into(), verdict, found: found.into(), advice }
    }

    /// A check whose value could not be read.
    pub(super) fn unknown(name: impl Into<String>, why: &dyn std::fmt::Display) -> MachineCheck {
        MachineCheck::new(name, Rating::Warns, format!("unknown: {why}"), "check it by hand")
    }
}

const GIB: u64 = 1 << 30;
const MIB: u64 = 1 << 20;

/// Every acknowledged write waits for such a sync on a majority of the replicas.
pub(super) fn sync(probe: &SyncProbe) -> MachineCheck {
    const WARN_P99_US: u64 = 25_000;
    const FAIL_P99_US: u64 = 500_000;
    let name = format!("disk sync {}", human::bytes(probe.block_bytes as u64));
    let found = format!(
        "p50 {}, p99 {}, {:.0} MB/s",
        human::latency(probe.p50_us),
        human::latency(probe.p99_us),
        probe.mb_per_s
    );
    let verdict = match probe.p99_us {
        FAIL_P99_US.. => Rating::Fails,
        WARN_P99_US.. => Rating::Warns,
        _ => Rating::Good,
    };
    MachineCheck::new(
        name,
        verdict,
        found,
        "keep the data (--data-dir) on a local SSD that no other program writes to heavily",
    )
}

pub(super) fn free_space(free: u64, total: u64) -> MachineCheck {
    let share = 100.0 * free as f64 / total.max(1) as f64;
    let verdict = match free {
        _ if free < GIB => Rating::Fails,
        _ if free < 10 * GIB || share < 5.0 => Rating::Warns,
        _ => Rating::Good,
    };
    let found = format!("{} of {} ({share:.0} %)", human::bytes(free), human::bytes(total));
    MachineCheck::new(
        "free space",
        verdict,
        found,
        "free some space or choose another --data-dir; a node with a full disk refuses writes",
    )
}

/// A node raises its soft limit to the hard one, so that is what counts.
pub(super) fn open_files(soft: u64, hard: u64) -> MachineCheck {
    let verdict = match hard {
        0..1_024 => Rating::Fails,
        1_024..65_536 => Rating::Warns,
        _ => Rating::Good,
    };
    let found = if soft < hard {
        format!("{} (soft limit), which a node can raise to {}", limit(soft), limit(hard))
    } else {
        limit(hard)
    };
    MachineCheck::new(
        "open files",
        verdict,
        found,
        "raise the hard limit: `ulimit -Hn 65536`, or LimitNOFILE=65536 in the systemd unit; client connections can \
         use half of the limit",
    )
}

fn limit(value: u64) -> String {
    if value == u64::MAX { "unlimited".to_owned() } else { value.to_string() }
}

/// The limit counts all threads of the user, also those of other programs.
pub(super) fn threads(max: u64) -> MachineCheck {
    let verdict = match max {
        0..256 => Rating::Fails,
        256..2_048 => Rating::Warns,
        _ => Rating::Good,
    };
    let advice = "raise it: `ulimit -u 4096`, or TasksMax=4096 in the systemd unit";
    MachineCheck::new("threads", verdict, limit(max), advice)
}

pub(super) fn memory(available: u64) -> MachineCheck {
    let verdict = match available {
        _ if available < 256 * MIB => Rating::Fails,
        _ if available < GIB => Rating::Warns,
        _ => Rating::Good,
    };
    let found = format!("{} available", human::bytes(available));
    MachineCheck::new("memory", verdict, found, "a node needs about 1 GiB for full performance, and at least 256 MiB")
}

pub(super) fn processor(missing: &[&str]) -> MachineCheck {
    let (verdict, found) = match missing {
        [] => (Rating::Good, "has the instructions for fast checksums".to_owned()),
        missing => (Rating::Warns, format!("lacks {}", missing.join(" and "))),
    };
    MachineCheck::new(
        "processor",
        verdict,
        found,
        "without these instructions checksums are many times slower; a virtual machine may hide them",
    )
}

/// Judges how far the wall clock and the monotonic clock drifted apart during the measurement.
pub(super) fn clock(apart_ms: u64) -> MachineCheck {
    let verdict = match apart_ms {
        0..=5 => Rating::Good,
        6..=100 => Rating::Warns,
        _ => Rating::Fails,
    };
    let found = format!("wall clock and monotonic clock drifted {apart_ms} ms apart in 200 ms");
    MachineCheck::new(
        "clock",
        verdict,
        found,
        "the clock is being stepped: let chrony or systemd-timesyncd slew it instead",
    )
}

pub(super) fn time_service(service: Option<&str>) -> MachineCheck {
    let verdict = if service.is_some() { Rating::Good } else { Rating::Warns };
    let found = service.unwrap_or("none found");
    MachineCheck::new(
        "time service",
        verdict,
        found,
        "run chrony or systemd-timesyncd: retention and reads by time depend on this clock",
    )
}

pub(super) fn certificate(days_left: i64) -> MachineCheck {
    let (verdict, found) = match days_left {
        ..0 => (Rating::Fails, "has expired".to_owned()),
        0..=30 => (Rating::Warns, format!("expires in {days_left} days")),
        _ => (Rating::Good, format!("expires in {days_left} days")),
    };
    MachineCheck::new("certificate", verdict, found, "renew it: a running node reloads the file automatically")
}

pub(super) fn secrets(sealed: Result<Sealed, SealingError>) -> Option<MachineCheck> {
    let (verdict, found, advice) = match sealed {
        Ok(Sealed::Never) => return None,
        Ok(Sealed::WithNewestKey) => (Rating::Good, "sealed with the newest key", String::new()),
        Ok(Sealed::WithOlderKey) => {
            (Rating::Warns, "sealed with an older key", "restart the node before you remove that key".to_owned())
        }
        Ok(Sealed::FromNextStart) => {
            (Rating::Warns, "not sealed", "start the node with this `sealing_key_file`".to_owned())
        }
        Err(error) => (Rating::Fails, "a node would fail to start", error.to_string()),
    };
    Some(MachineCheck::new("secrets", verdict, found, &advice))
}

pub(super) fn port(port: u16, taken: Option<&str>) -> MachineCheck {
    let verdict = if taken.is_some() { Rating::Warns } else { Rating::Good };
    let advice = "unless a node is already running here, find the process that uses the port (`ss -ltnp`) \
        or choose another port";
    MachineCheck::new(format!("port {port}"), verdict, taken.unwrap_or("free"), advice)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_comes_with_what_is_not_good_and_only_then() {
        assert_eq!(open_files(1_024, 1_000_000).advice, None);
        assert!(open_files(4_096, 4_096).advice.unwrap().contains("LimitNOFILE"));
        assert_eq!(open_files(100, 100).verdict, Rating::Fails);
        assert_eq!([-1, 30, 31].map(|days| certificate(days).verdict), [Rating::Fails, Rating::Warns, Rating::Good]);
        assert_eq!([threads(u64::MAX).verdict, threads(100).verdict], [Rating::Good, Rating::Fails]);
    }

    #[test]
    fn a_disk_is_judged_by_its_slow_syncs() {
        let of = |p99_us| sync(&SyncProbe { block_bytes: 4_096, mb_per_s: 10.0, p50_us: 90, p99_us }).verdict;
        assert_eq!([of(900), of(30_000), of(600_000)], [Rating::Good, Rating::Warns, Rating::Fails]);
    }

    #[test]
    fn little_space_warns_and_none_fails() {
        let of = |free| free_space(free, 1_000 * GIB).verdict;
        assert_eq!([of(500 * GIB), of(20 * GIB), of(GIB / 2)], [Rating::Good, Rating::Warns, Rating::Fails]);
    }
}
