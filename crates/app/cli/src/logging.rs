//! The log of nodes and of workers, on stderr.

mod escaping;

use std::fmt;
use std::io::IsTerminal;

use tracing::field::{Field, Visit};
use tracing::{Event, Metadata, Subscriber};
use tracing_subscriber::filter::FilterExt;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::fmt::format::DefaultFields;
use tracing_subscriber::layer::{Context, Filter, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, Registry, reload};

use escaping::Escaping;

/// Starts to log with the filter in `THALWEG_LOG`, or else with `usual`, but only errors of openraft
/// itself. Lines are text on a terminal and JSON otherwise.
pub fn start(usual: &str) -> Log {
    let asked = std::env::var("THALWEG_LOG").ok();
    let asked = asked.and_then(|filter| EnvFilter::builder().parse(with_current_targets(&filter)).ok());
    let was_asked = asked.is_some();
    let (filter, handle) = reload::Layer::new(asked.unwrap_or_else(|| by_default(usual)));
    let people = std::io::stderr().is_terminal();
    let colours = people && std::env::var_os("NO_COLOR").is_none();
    // If logging was started before in this process (tests), the first start applies.
    let _ = Registry::default().with(lines(people, colours, filter, std::io::stderr)).try_init();
    Log { filter: (!was_asked).then_some(handle) }
}

/// The log targets of released crates that have another name now: the former name, and the current one.
const RENAMED_TARGETS: &[(&str, &str)] = &[
    ("thalweg_filter", "thalweg_sql_filter"),
    ("thalweg_functions", "thalweg_lambda"),
    ("thalweg_gateway", "thalweg_aws_api"),
    ("thalweg_groups", "thalweg_consumer_groups"),
    ("thalweg_kinesis", "thalweg_aws_protocol"),
    ("thalweg_lake", "thalweg_formats"),
    ("thalweg_objects", "thalweg_formats"),
    ("thalweg_places", "thalweg_egress"),
    ("thalweg_plain", "thalweg_record_api"),
    ("thalweg_tables", "thalweg_lease_tables"),
];

/// The filter with the current names of the crates, so that one that was written for a release selects the same lines.
fn with_current_targets(filter: &str) -> String {
    let directives = filter.split(',').map(|directive| {
        // A directive is `crate::module[span]=level`, and all after the crate is optional.
        let name = directive.split([':', '[', '=']).next().unwrap_or_default().trim();
        match RENAMED_TARGETS.iter().find(|(former, _)| *former == name) {
            Some((former, current)) => directive.replacen(former, current, 1),
            None => directive.to_owned(),
        }
    });
    directives.collect::<Vec<_>>().join(",")
}

fn by_default(usual: &str) -> EnvFilter {
    EnvFilter::new(format!("{usual},openraft=error"))
}

/// The running log. Its level can be changed unless `THALWEG_LOG` sets it.
pub struct Log {
    filter: Option<reload::Handle<EnvFilter, Registry>>,
}

impl Log {
    /// Logs only errors from here on, because nodes that shut down together warn about lost connections
    /// to each other. A filter from `THALWEG_LOG` stays as it is.
    pub fn errors_only(&self) {
        if let Some(filter) = &self.filter {
            let _ = filter.reload(by_default("error"));
        }
    }
}

fn lines<W, F>(people: bool, colours: bool, filter: F, to: W) -> impl Layer<Registry>
where
    F: Filter<Registry> + Send + Sync + 'static,
    W: for<'w> MakeWriter<'w> + Send + Sync + 'static,
{
    let lines = tracing_subscriber::fmt::layer().with_ansi(colours).with_writer(to);
    let lines = match people {
        true => lines.fmt_fields(Escaping(DefaultFields::new())).boxed(),
        false => lines.json().map_event_format(Escaping).boxed(),
    };
    lines.with_filter(filter.and(SkipOrderlyShutdown))
}

/// Drops the errors that openraft logs for the calls that are under way when a group is shut down on request. If a group
/// stops for another reason, openraft logs the cause in another message, and so does the node.
struct SkipOrderlyShutdown;

/// Log target of the openraft module that delivers messages to a group.
const HAND_OVER: &str = "openraft::raft::raft_inner";
/// Log target of openraft's public interface.
const INTERFACE: &str = "openraft::raft";
/// Log target of the task that sends a leader's heartbeats to one follower.
const HEARTBEATS: &str = "openraft::core::heartbeat::worker";
/// Log target of the task that applies committed entries.
const APPLYING: &str = "openraft::core::sm::worker";

/// The log target and a part of each message that an orderly shutdown causes.
const SHUTDOWN_MESSAGES: &[(&str, &str)] = &[
    // A call arrived after the shutdown, or was still queued. A queued call logs both messages.
    (HAND_OVER, "error: raft stopped"),
    (HAND_OVER, "failed to receive from RaftCore"),
    // A read of the group's state was still queued, or its task was stopped first.
    (INTERFACE, "with_raft_state: rx recv error"),
    (INTERFACE, "with_raft_state: to-Raft tx send error"),
    // A follower answered a heartbeat during the shutdown.
    (HEARTBEATS, " to RaftCore; when:"),
    // Entries were still waiting to be applied.
    (APPLYING, "the group was closed"),
];

impl<S: Subscriber> Filter<S> for SkipOrderlyShutdown {
    fn enabled(&self, _: &Metadata<'_>, _: &Context<'_, S>) -> bool {
        true
    }

    fn event_enabled(&self, event: &Event<'_>, _: &Context<'_, S>) -> bool {
        let mut expected = SHUTDOWN_MESSAGES.iter().filter(|(target, _)| *target == event.metadata().target());
        !expected.any(|(_, part)| {
            let mut message = Message(String::new());
            event.record(&mut message);
            message.0.contains(*part)
        })
    }
}

struct Message(String);

impl Visit for Message {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if matches!(field.name(), "message" | "error") {
            self.0 += &format!("{value:?}");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::sync::{Arc, Mutex};

    use super::*;

    #[derive(Clone, Default)]
    struct Written(Arc<Mutex<Vec<u8>>>);

    impl Write for Written {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0.lock().unwrap().write(bytes)
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_filter_of_a_release_names_the_crates_that_were_renamed() {
        for (released, current) in [
            ("thalweg_gateway=debug", "thalweg_aws_api=debug"),
            (
                "warn,thalweg_groups::work=trace,thalweg_plain",
                "warn,thalweg_consumer_groups::work=trace,thalweg_record_api",
            ),
            ("thalweg_functions[call{id=1}]=info", "thalweg_lambda[call{id=1}]=info"),
        ] {
            assert_eq!(with_current_targets(released), current);
        }
        for same in ["", "info,thalweg::audit=off", "thalweg_aws_api=debug", "thalweg_gateways", "h2[thalweg_plain]"] {
            assert_eq!(with_current_targets(same), same);
        }
    }

    #[test]
    fn control_characters_are_escaped_in_messages_fields_and_spans() {
        let sent = "a\nb\r\x1b[2J\u{9b}\u{202e}é";
        for people in [true, false] {
            let written = Written::default();
            let to = written.clone();
            let lines = lines(people, false, EnvFilter::new("info"), move || to.clone());
            tracing::subscriber::with_default(Registry::default().with(lines), || {
                tracing::info_span!("call", client = %sent).in_scope(|| tracing::warn!(zone = %sent, "from {sent}"));
            });
            let line = String::from_utf8(written.0.lock().unwrap().clone()).unwrap();
            assert!(line.trim_end().chars().all(|it| it == 'é' || (' '..='~').contains(&it)), "{line:?}");
            if !people {
                assert_eq!(serde_json::from_str::<serde_json::Value>(&line).unwrap()["fields"]["zone"], sent);
            }
        }
    }

    #[test]
    fn of_groups_that_end_only_those_that_were_closed_in_order_are_not_logged() {
        let written = Written::default();
        let to = written.clone();
        let lines = lines(false, false, EnvFilter::new("info"), move || to.clone());
        tracing::subscriber::with_default(Registry::default().with(lines), || {
            let (message, closed) = ("vote", "raft stopped");
            tracing::error!(target: HAND_OVER, "failed to send RaftMsg to RaftCore: {message}, error: {closed}");
            tracing::error!(target: HAND_OVER, "failed to send RaftMsg to RaftCore: {message}, error: broken disk");
            tracing::error!(target: HAND_OVER, "RaftInner<_>::missing_response_error: error: {closed}");
            tracing::error!(target: HAND_OVER, "failed to receive from RaftCore: None");
            tracing::error!(target: INTERFACE, "openraft::raft::Raft<_, _>::with_raft_state: rx recv error: channel closed");
            tracing::error!(target: INTERFACE, "openraft::raft::Raft<_, _>::with_raft_state: to-Raft tx send error");
            tracing::error!(target: HEARTBEATS, "HeartbeatWorker(id=1, target=2) failed to send x to RaftCore; when:(y)");
            tracing::error!(target: "thalweg_raft", "{message}: error: {closed}");
            tracing::error!(target: APPLYING, error = %"when Apply: the group was closed", "state machine worker failed");
            tracing::error!(target: APPLYING, error = %"when Apply: unreadable", "state machine worker failed");
            tracing::debug!("not asked for");
        });
        let told = String::from_utf8(written.0.lock().unwrap().clone()).unwrap();
        let lines: Vec<&str> = told.lines().collect();
        assert_eq!(lines.len(), 3, "{told}");
        assert!(lines[2].contains("unreadable"), "{told}");
        assert!(lines[0].contains("broken disk") && lines[1].contains("thalweg_raft"), "{told}");
    }
}
