//! Metrics of the process, under the names that all exporters for Prometheus use.

use procfs::process::{LimitValue, Process};
use procfs::{ProcResult, WithCurrentSystemInfo, ticks_per_second};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::registry::Unit;

use super::encode::{Encoded, counter, gauge};

/// Reads `/proc/self` at every scrape. Without `/proc`, these metrics are missing.
#[derive(Debug)]
pub(super) struct ProcessMetrics;

struct Figures {
    cpu_seconds: f64,
    started: f64,
    resident_bytes: u64,
    virtual_bytes: u64,
    open_files: usize,
    open_files_max: f64,
}

impl Figures {
    fn read() -> ProcResult<Figures> {
        let process = Process::myself()?;
        let stat = process.stat()?;
        Ok(Figures {
            cpu_seconds: (stat.utime + stat.stime) as f64 / ticks_per_second() as f64,
            started: procfs::boot_time_secs()? as f64 + stat.starttime as f64 / ticks_per_second() as f64,
            resident_bytes: stat.rss_bytes().get(),
            virtual_bytes: stat.vsize,
            open_files: process.fd_count()?,
            open_files_max: match process.limits()?.max_open_files.soft_limit {
                LimitValue::Value(files) => files as f64,
                LimitValue::Unlimited => f64::INFINITY,
            },
        })
    }
}

impl Collector for ProcessMetrics {
    fn encode(&self, mut to: DescriptorEncoder<'_>) -> Encoded {
        let Ok(figures) = Figures::read() else { return Ok(()) };
        let (to, seconds, bytes) = (&mut to, Some(&Unit::Seconds), Some(&Unit::Bytes));
        counter(to, "process_cpu", "CPU time that the process has used", seconds, figures.cpu_seconds)?;
        gauge(to, "process_start_time", "When the process started, in Unix time", seconds, figures.started)?;
        gauge(to, "process_resident_memory", "Resident memory of the process", bytes, figures.resident_bytes as i64)?;
        gauge(to, "process_virtual_memory", "Virtual memory of the process", bytes, figures.virtual_bytes as i64)?;
        gauge(to, "process_open_fds", "Open files and connections of the process", None, figures.open_files as i64)?;
        gauge(to, "process_max_fds", "Open file limit of the process", None, figures.open_files_max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_process_reports_itself() {
        let figures = Figures::read().unwrap();
        assert!(figures.open_files > 2 && figures.open_files as f64 <= figures.open_files_max);
        assert!(figures.resident_bytes > 0 && figures.virtual_bytes >= figures.resident_bytes);
    }
}
