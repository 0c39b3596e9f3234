//! The call of a worker is never idle, so that no proxy ends it while a record takes long.

use std::time::Duration;

use thalweg_client::{GroupStart, NodeId, Record};
use thalweg_proto::v1::group_service_client::GroupServiceClient;
use thalweg_proto::v1::{Join, WorkRequest, work_request, work_response};
use thalweg_test_cluster::{ClusterOptions, TestCluster};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;

const PATIENCE: Duration = Duration::from_secs(120);

#[tokio::test(flavor = "multi_thread")]
async fn heartbeats_go_both_ways_while_a_record_is_not_acknowledged() {
    let mut cluster = TestCluster::start(ClusterOptions::new(env!("CARGO_BIN_EXE_test-node")).nodes(1)).await.unwrap();
    let (client, orders) = (cluster.client(), "orders".parse().unwrap());
    cluster.create_stream(&orders, 1).await.unwrap();
    client.append(&orders, vec![Record::new("k", "slow")]).await.unwrap();
    client.groups().create(&orders, "billing", GroupStart::TrimHorizon).await.unwrap();

    let (requests, sent) = mpsc::unbounded_channel();
    let send = |what| requests.send(WorkRequest { what: Some(what) }).unwrap();
    send(work_request::What::Join(Join {
        stream_name: "orders".to_owned(),
        group: "billing".to_owned(),
        member: "one".to_owned(),
        heartbeats: true,
        ..Join::default()
    }));
    let url = format!("http://{}", cluster.node(NodeId(1)).public_address());
    let mut service = GroupServiceClient::connect(url).await.unwrap();
    let mut responses = service.work(UnboundedReceiverStream::new(sent)).await.unwrap().into_inner();
    let mut since_batch = None;
    while since_batch < Some(2) {
        let response = tokio::time::timeout(PATIENCE, responses.message()).await.expect("the call is not idle");
        match response.unwrap().unwrap().what.unwrap() {
            work_response::What::Batch(_) => assert_eq!(since_batch.replace(0), None, "the record comes once"),
            work_response::What::Heartbeat(heartbeat) => {
                send(work_request::What::Heartbeat(heartbeat));
                since_batch = since_batch.map(|count| count + 1);
            }
            _ => {}
        }
    }
}
