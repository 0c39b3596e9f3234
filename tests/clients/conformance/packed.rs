//! Records that the Kinesis Producer Library has packed: an agent gets them one by one, and when it has handled all, its
//! consumer group has nothing left.

use std::sync::Arc;

use anyhow::{Context, ensure};
use thalweg_client::{GroupStart, Record, StreamName};
use thalweg_proto::aggregated::{PackedRecord, pack};
use thalweg_test_cluster::{TestCluster, eventually};

use crate::agent::{Agent, Language};
use crate::evidence;
use crate::log::{Event, Log};
use crate::play::STEP_TIMEOUT;
use crate::scenario::{Command, Form};

const GROUP: &str = "readers";

/// Returns what is wrong, if anything.
pub(crate) async fn play(language: &Language, cluster: &TestCluster) -> Option<String> {
    let stream: StreamName = format!("packed-{}", language.name).parse().expect("the name is a word");
    let log: Arc<Log> = Arc::default();
    let error = try_play(language, cluster, &stream, &log).await.err()?;
    let kept = evidence::keep(&stream, &log, &[format!("{error:#}")], cluster).await;
    Some(format!("{}: {error:#}; {kept}", language.name))
}

async fn try_play(
    language: &Language,
    cluster: &TestCluster,
    stream: &StreamName,
    log: &Arc<Log>,
) -> anyhow::Result<()> {
    let client = cluster.client();
    cluster.create_stream(stream, 1).await?;
    client.groups().create(stream, GROUP, GroupStart::TrimHorizon).await?;
    for record in [packed(&["one", "two", "three"]), Record::new("k", "alone"), packed(&["four", "five"])] {
        client.append(stream, vec![record]).await?;
    }

    let mut agent = Agent::start(language, &cluster.endpoints(), log, 0)?;
    let (id, member) = ("w".to_owned(), "m".to_owned());
    let work = Command::Work {
        id: id.clone(),
        stream: stream.to_string(),
        group: GROUP.to_owned(),
        member,
        handle_ms: 0,
        form: Form::default(),
        queue: Default::default(),
    };
    agent.send(&serde_json::to_value(work)?).await?;
    let count = async |event, enough| {
        let reached = eventually(event, STEP_TIMEOUT, async || match log.count(event, "w") {
            Ok(count) if count >= enough => Some(Ok(())),
            Ok(_) => None,
            Err(error) => Some(Err(error)),
        });
        reached.await.with_context(|| format!("{:?}", log.events()))?
    };
    count("handled", 6).await?;
    agent.send(&serde_json::to_value(Command::Stop { id })?).await?;
    count("done", 1).await?;
    agent.finish().await?;

    let text = |event| if let Event::Handled { data, .. } = event { Some(data) } else { None };
    let handled: Vec<String> = log.events().into_iter().filter_map(|noted| text(noted.event)).collect();
    ensure!(handled == ["one", "two", "three", "alone", "four", "five"], "it has handled {handled:?}");
    let all_done = async || {
        let described = client.groups().describe(stream, GROUP).await.ok()?;
        (described.shards.first()?.records_behind == 0).then_some(())
    };
    eventually("the group has no records left", STEP_TIMEOUT, all_done).await
}

fn packed(texts: &[&'static str]) -> Record {
    let packed =
        |text: &&'static str| PackedRecord { partition_key: "k".into(), explicit_hash_key: None, data: (*text).into() };
    Record::new("a", pack(&texts.iter().map(packed).collect::<Vec<_>>()))
}
