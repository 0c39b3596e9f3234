//! The access key that a cluster gets from a file, and a node that listens on every address.

use std::time::Duration;

use thalweg_client::{Client, Credentials, Options, Secret};
use thalweg_server::{Auth, Config, Listeners, Node};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_ready_node_accepts_the_key_of_its_file_and_no_other() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("access-key");
    std::fs::write(&file, "AWS_ACCESS_KEY_ID=first\r\nAWS_SECRET_ACCESS_KEY=hush\r\n").unwrap();
    // Twice: the key is there at the second start.
    for _ in 0..2 {
        let config = Config {
            node_id: 1.into(),
            data_dir: dir.path().join("node"),
            public_address: "[::]:0".to_owned(),
            peer_address: "127.0.0.1:0".to_owned(),
            admin_address: "127.0.0.1:0".to_owned(),
            auth: Auth::Required,
            access_key_file: Some(file.clone()),
            ..Config::default()
        };
        let listeners = Listeners::bind(&config).await.unwrap();
        let endpoint = format!("127.0.0.1:{}", listeners.public().port());
        let config = Config { advertise_public: Some(endpoint.clone()), ..config };
        let node = Node::start(config, listeners).await.unwrap();
        let ready = tokio::time::timeout(Duration::from_secs(60), node.wait_ready());
        ready.await.expect("the node gets ready").unwrap();
        let keys = async |secret: &str| {
            let mut options = Options::new([endpoint.clone()]);
            options.credentials = Some(Credentials::new("first", Secret::new(secret)));
            Client::connect(options).unwrap().cluster().access_keys().await
        };
        let known = keys("hush").await.unwrap();
        assert_eq!(known.iter().map(|key| &*key.id).collect::<Vec<_>>(), ["first"]);
        assert!(keys("other").await.is_err());
        node.shutdown().await;
    }
}
