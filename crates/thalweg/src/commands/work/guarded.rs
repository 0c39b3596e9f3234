//! A handler's process, which does not outlive this command.
//!
//! A small shell, the guard, waits for the end of a pipe from this command. The pipe ends when the handler is cancelled, or
//! when the command dies of any cause. The kernel's parent-death signal would not reach the handler's children, and a
//! signal to a process group would miss children that have their own group, such as those of `timeout`. A process whose
//! parent has died is found by an environment variable that it has inherited from the handler.
//!
//! Holds: a handler that is killed ends with its descendants, and with the process groups that any of them leads. A
//! handler that has exited by itself may leave background processes running.

use std::io::{self, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{ExitStatus, Stdio};
use std::sync::Once;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::process::{Child, Command};

use crate::output::tell;

/// A process is stopped before its children are listed, so that it cannot start more. It is killed before its children,
/// because it may have been continued: the kernel does that to a process group that has just lost its parent. A script
/// would then see its child end, and run its next command.
const GUARD_SCRIPT: &str = r#"trap '' HUP INT TERM
stop() {
    kill -s STOP "$1"
    processes="$processes $1" groups="$groups -$1"
    for list in /proc/"$1"/task/*/children; do
        children=
        read -r children < "$list"
        for child in $children; do stop "$child"; done
    done
}
end() {
    processes= groups=
    for process; do stop "$process"; done
    kill -s KILL -- $processes $groups
}
read -r handler || exit
read -r nothing
end "$handler"
orphans=
for file in $(grep -lsF "$1" /proc/[0-9]*/environ); do
    folder=${file%/environ}
    orphans="$orphans ${folder#/proc/}"
done
end $orphans"#;
/// Shells and the JVM exit with these codes after SIGHUP, SIGINT, SIGKILL of a child, and SIGTERM.
const SIGNAL_EXIT_CODES: [i32; 4] = [129, 130, 137, 143];

/// A handler's process. Dropping it kills the handler.
pub(super) struct Guarded {
    pub(super) child: Child,
    guard: Option<Guard>,
}

impl Guarded {
    pub(super) fn spawn(command: &mut Command) -> io::Result<Guarded> {
        // The name is unique, and not the value, so that a handler that runs this command passes its own mark on.
        let mark = format!("THALWEG_HANDLER_{:016X}", StdRng::from_os_rng().random::<u64>());
        let mut guard = Guard::start(&mark);
        let child = command.env(mark, "1").kill_on_drop(true).spawn()?;
        if let Some((input, id)) = guard.as_mut().and_then(|guard| guard.0.stdin.as_mut()).zip(child.id()) {
            // It fails only if a supervisor has just signalled all processes of this command.
            let _ = input.write_all(format!("{id}\n").as_bytes());
        }
        Ok(Guarded { child, guard })
    }

    /// Kills what a handler has started if a signal has just ended it. Those processes would run beside the job's retry.
    pub(super) fn kill_orphans(&mut self) {
        if self.child.try_wait().is_ok_and(|status| status.is_some_and(was_killed)) {
            self.kill_all();
        }
    }

    /// Kills the handler and what it has started. The handler must be running or have just ended, since ids are reused.
    fn kill_all(&mut self) {
        if let Some(mut guard) = self.guard.take() {
            // This closes the guard's input. It blocks for a few signals, so that no retry can start before them.
            let _ = guard.0.wait();
        }
    }
}

impl Drop for Guarded {
    fn drop(&mut self) {
        // A process that has ended by itself has no id.
        if let Some(id) = self.child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            self.kill_all();
            // There may be no guard.
            let _ = kill_process_group(id, Signal::KILL);
        } else {
            self.kill_orphans();
        }
    }
}

fn was_killed(status: ExitStatus) -> bool {
    status.signal().is_some() || status.code().is_some_and(|code| SIGNAL_EXIT_CODES.contains(&code))
}

/// Dropping it leaves the handler's processes alone.
struct Guard(std::process::Child);

impl Guard {
    fn start(mark: &str) -> Option<Guard> {
        static WARNING: Once = Once::new();
        let mut shell = std::process::Command::new("/bin/sh");
        // In its own group, it survives a signal to the group of this command or of the handler.
        shell.args(["-c", GUARD_SCRIPT, "sh", mark]).env_clear().process_group(0);
        let started = shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        if let Err(error) = &started {
            WARNING.call_once(|| {
                tell(&format!(
                    "warning: cannot start /bin/sh ({error}), so jobs keep running if this command is killed"
                ));
            });
        }
        started.ok().map(Guard)
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Read};
    use std::process::Command;

    use super::*;

    #[test]
    fn a_script_that_is_continued_does_not_run_the_command_after_the_one_that_is_killed() {
        let script = "sh -c 'echo ready; exec sleep 60'; echo survived";
        let mut handler = Command::new("sh").args(["-c", script]).stdout(Stdio::piped()).spawn().unwrap();
        let mut output = BufReader::new(handler.stdout.take().unwrap());
        output.read_line(&mut String::new()).unwrap();
        // Every process is continued at once, and has time to react to each call.
        let slow_kill = r#"kill() { command kill "$@"; [ "$2" = STOP ] && command kill -s CONT "$3"; sleep 0.1; }"#;
        let script = format!("exec <<END\n{}\nEND\n{slow_kill}\n{GUARD_SCRIPT}", handler.id());
        Command::new("sh").args(["-c", &script, "sh", "THALWEG_HANDLER_NONE"]).output().unwrap();
        let mut rest = String::new();
        output.read_to_string(&mut rest).unwrap();
        assert_eq!((handler.wait().unwrap().signal(), rest.as_str()), (Some(9), ""));
    }
}
