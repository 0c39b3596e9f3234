//! Tests of the names that nodes give each other.

use std::sync::Arc;

use super::*;

const ME: NodeId = NodeId(1);

fn identities(node: NodeId, cluster: &str, starts: u64, nonce: u64) -> Identities {
    let identities = Identities::new(node);
    identities.set_run(Run { starts, nonce });
    identities.set_cluster(Some(cluster.to_owned()), false);
    identities
}

/// `from` opens a stream to `to`, and learns its run from the answer. Returns the caller as `to` sees it.
fn call(from: &Identities, to: &Identities, meant: NodeId) -> Result<PeerIdentity, PeerRefusal> {
    let (mut request, mut answer) = (HeaderMap::new(), HeaderMap::new());
    from.write_request(&mut request, Some(meant));
    let caller = to.recognise(&request)?;
    to.write_answer(&mut answer, caller.node);
    from.confirm(&answer, meant).map(|()| caller)
}

#[test]
fn nodes_of_two_clusters_refuse_each_other_and_name_both() {
    let (ours, theirs) = (identities(ME, "a", 1, 1), identities(NodeId(3), "b", 1, 1));
    let refusal = call(&ours, &theirs, NodeId(3)).unwrap_err().to_string();
    assert!(refusal.contains("node 1 of cluster a") && refusal.contains("node 3 of cluster b"), "{refusal}");
    let mut answer = HeaderMap::new();
    theirs.write_answer(&mut answer, ME);
    assert!(ours.confirm(&answer, NodeId(3)).is_err(), "also if the other one does not check");
    assert_eq!((ours.refusals(), theirs.refusals()), (1, 1));
}

#[test]
fn an_address_that_leads_to_another_node_of_the_cluster_is_refused() {
    let (one, three) = (identities(ME, "a", 1, 1), identities(NodeId(3), "a", 1, 1));
    assert_eq!(call(&one, &three, NodeId(3)).map(|caller| caller.node), Ok(ME));
    assert_eq!(call(&one, &three, NodeId(2)), Err(PeerRefusal::OtherNode { meant: NodeId(2), reached: NodeId(3) }));
}

#[tokio::test(start_paused = true)]
async fn a_caller_is_verified_only_as_the_process_that_answers_at_the_address_of_its_node() {
    let me = identities(ME, "a", 1, 1);
    let [original, copy] = [20, 21].map(|nonce| identities(NodeId(2), "a", 5, nonce));
    let caller = call(&copy, &me, ME).unwrap();
    assert_eq!(me.verify(&caller).await, Err(PeerRefusal::Unreached { node: NodeId(2) }), "nothing answers there");
    assert_eq!(me.refusals(), 0, "it may be starting");

    call(&me, &original, NodeId(2)).unwrap();
    assert!(me.verify(&call(&original, &me, ME).unwrap()).await.is_ok());
    let refusal = me.verify(&caller).await.unwrap_err();
    assert!(
        refusal.to_string().contains("(run 5-15) connected as node 2, but another process (run 5-14) responds"),
        "{refusal}"
    );
    assert_eq!((me.refusals(), me.known_run(NodeId(2))), (1, Some(original.run())));
}

#[tokio::test(start_paused = true)]
async fn nodes_that_connect_to_each_other_at_the_same_time_accept_each_other() {
    let (one, two) = (identities(ME, "a", 1, 1), identities(NodeId(2), "a", 1, 2));
    let (first, second) = (call(&one, &two, NodeId(2)).unwrap(), call(&two, &one, ME).unwrap());
    let (mut answer, later) = (HeaderMap::new(), identities(NodeId(2), "a", 2, 3));
    assert_eq!(tokio::join!(two.verify(&first), one.verify(&second)), (Ok(()), Ok(())));
    // The caller was started again, and this node connects to it while the call waits.
    let caller = call(&later, &one, ME).unwrap();
    later.write_answer(&mut answer, ME);
    let connects = async { one.confirm(&answer, NodeId(2)) };
    assert_eq!(tokio::join!(one.verify(&caller), connects), (Ok(()), Ok(())));
}

/// A disk on which the first save fails, and the runs that this node has had.
struct Disk {
    saved: Arc<Mutex<Vec<(NodeId, Run)>>>,
    had: Vec<Run>,
}

impl RunKeeper for Disk {
    fn save(&self, node: NodeId, run: Run) -> Result<(), String> {
        self.saved.lock().push((node, run));
        if self.saved.lock().len() > 1 { Ok(()) } else { Err("the disk is full".to_owned()) }
    }

    fn has_had(&self, run: Run, _: NodeId) -> bool {
        self.had.contains(&run)
    }
}

#[test]
fn a_stream_is_used_only_when_the_run_at_its_other_end_is_saved() {
    let (me, other) = (identities(ME, "a", 1, 1), identities(NodeId(2), "a", 1, 2));
    let saved = Arc::new(Mutex::new(Vec::new()));
    me.keep_runs(Box::new(Disk { saved: saved.clone(), had: Vec::new() }));
    let refusal = call(&me, &other, NodeId(2)).unwrap_err();
    assert!(refusal.to_string().ends_with("the disk is full") && me.known_run(NodeId(2)).is_none(), "{refusal}");
    for _ in 0..2 {
        call(&me, &other, NodeId(2)).unwrap();
    }
    assert_eq!(*saved.lock(), [(NodeId(2), other.run()); 2], "the same run is not saved again");
}

#[tokio::test(start_paused = true)]
async fn a_node_that_lacks_a_run_that_another_one_remembers_works_with_it_in_neither_direction() {
    let me = identities(ME, "a", 5, 50);
    let [had, lost] = [Run { starts: 4, nonce: 40 }, Run { starts: 5, nonce: 49 }];
    me.keep_runs(Box::new(Disk { saved: Arc::new(Mutex::new(vec![(ME, had)])), had: vec![had] }));
    let refusal = || PeerRefusal::Outdated { node: NodeId(2), run: lost };
    for (remembered, expected) in [(had, Ok(())), (lost, Err(refusal()))] {
        let other = identities(NodeId(2), "a", 1, remembered.nonce);
        other.remember(ME, remembered);
        let caller = call(&other, &me, ME).unwrap();
        other.remember(ME, remembered);
        assert!(me.verify(&caller).await.is_err(), "a copy may remember anything");
        assert_eq!(call(&me, &identities(NodeId(2), "a", 1, remembered.nonce), NodeId(2)).map(drop), Ok(()));
        assert_eq!(me.verify(&caller).await, expected);
    }
    let other = identities(NodeId(2), "a", 1, 3);
    other.remember(ME, lost);
    assert_eq!(call(&me, &other, NodeId(2)), Err(refusal()));
}

#[test]
fn a_process_that_is_starting_answers_no_node() {
    let (me, other) = (identities(ME, "a", 1, 1), identities(NodeId(2), "a", 1, 2));
    me.set_starting(true);
    assert_eq!(call(&other, &me, ME), Err(PeerRefusal::Starting { node: ME }));
    assert_eq!((me.refusals(), other.known_run(ME)), (0, None));
    me.set_starting(false);
    assert!(call(&other, &me, ME).is_ok());
}

#[tokio::test]
async fn a_version_that_names_only_its_node_is_accepted_until_all_nodes_name_themselves() {
    let me = identities(ME, "a", 1, 1);
    let old = HeaderMap::from_iter([(http::HeaderName::from_static(NODE), HeaderValue::from(2))]);
    assert!(me.verify(&me.recognise(&old).unwrap()).await.is_ok());
    assert!(me.verify_call(&HeaderMap::new()).await.is_ok());
    assert!(me.confirm(&HeaderMap::new(), NodeId(2)).is_ok());
    me.set_cluster(Some("a".to_owned()), true);
    assert_eq!(me.recognise(&old), Err(PeerRefusal::Unnamed));
    assert!(me.verify_call(&HeaderMap::new()).await.is_err());
    assert_eq!(me.confirm(&HeaderMap::new(), NodeId(2)), Err(PeerRefusal::Unnamed));
}

#[test]
fn a_refusal_from_before_this_node_had_a_cluster_is_no_fault() {
    let (me, other) = (identities(ME, "a", 1, 1), identities(NodeId(2), "a", 1, 1));
    me.set_cluster(None, false);
    let mut request = HeaderMap::new();
    let named_cluster = me.write_request(&mut request, Some(NodeId(2)));
    let refusal = other.recognise(&request).unwrap_err();
    me.set_cluster(Some("a".to_owned()), false);
    me.on_refused(NodeId(2), named_cluster, &refusal.to_string());
    assert_eq!((me.refusals(), other.refusals()), (0, 0));
}

#[test]
fn a_run_reads_back() {
    for run in [Run::default(), Run { starts: u64::MAX, nonce: u64::MAX }, Run { starts: 1, nonce: 255 }] {
        assert_eq!(run.to_string().parse(), Ok(run));
    }
    assert!("7".parse::<Run>().is_err() && "7-x".parse::<Run>().is_err());
}
