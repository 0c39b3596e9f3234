//! Warns that applications may hold local state that is newer than a restored compacted topic.

use thalweg_client::{Client, StreamName};

use crate::output::tell;

/// Prints the warning unless it is certain that no restored stream is compacted. `None` stands for all streams.
pub(crate) async fn warn_of_local_state(client: &Client, restored: Option<&[StreamName]>) {
    if restored.is_some_and(|names| names.is_empty()) {
        return;
    }
    if let Ok(mut streams) = client.streams().list().await {
        streams.retain(|stream| restored.is_none_or(|names| names.contains(&stream.name)));
        if !streams.iter().any(|stream| stream.settings.kafka.is_compacted()) {
            return;
        }
    }
    tell(
        "warning: before you start applications that build local state from compacted topics, delete that state (for \
         Kafka Streams, the application's folder in `state.dir` on every instance); otherwise they silently keep \
         values that the topics no longer contain",
    );
}
