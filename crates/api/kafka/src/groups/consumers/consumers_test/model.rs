//! A model of the ownership rule, with members of both protocols.

use proptest::prelude::*;

use super::*;

/// The only classic member, which therefore receives all partitions.
enum Classic {
    Stopped,
    Joining(oneshot::Receiver<Result<Joined>>),
    Reading { generation: i32, answered: Instant },
}

fn classic_in(generation: i32) -> Identity<'static> {
    Identity { member: "classic", instance: None, generation }
}

impl Classic {
    fn send(&mut self, story: &mut Story) {
        match self {
            Classic::Stopped => *self = Classic::Joining(story.join_classic(topic())),
            Classic::Joining(_) => {}
            Classic::Reading { generation, answered } => {
                match story.group.heartbeat(classic_in(*generation), story.now) {
                    Ok(()) => *answered = story.now.at,
                    Err(_) => *self = Classic::Joining(story.join_classic(topic())),
                }
            }
        }
    }

    fn leave(&mut self, story: &mut Story) {
        *self = Classic::Stopped;
        let _ = story.group.leave("classic", None, story.now);
    }

    /// Receives the answer to its join, and stops reading after a session without an answer.
    fn reads(&mut self, story: &mut Story) -> bool {
        match self {
            Classic::Joining(joined) => match joined.try_recv() {
                Ok(Ok(Joined { generation, .. })) => {
                    story.group.sync(classic_in(generation), Vec::new(), story.now).unwrap();
                    *self = Classic::Reading { generation, answered: story.now.at };
                }
                Err(oneshot::error::TryRecvError::Empty) => {}
                _ => *self = Classic::Stopped,
            },
            Classic::Reading { answered, .. } if story.now.at >= *answered + SESSION => *self = Classic::Stopped,
            _ => {}
        }
        matches!(self, Classic::Reading { .. })
    }
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Beat,
    /// A heartbeat whose answer is lost.
    Unanswered,
    Work,
    Leave,
    Crash,
    Pass(u32),
    ChangeCoordinator,
    AddPartition,
    Seek,
    /// A request of the classic member.
    Classic,
    ClassicLeaves,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        40 => Just(Step::Beat),
        5 => Just(Step::Unanswered),
        40 => Just(Step::Work),
        2 => Just(Step::Leave),
        1 => Just(Step::Crash),
        8 => (1u32..15).prop_map(Step::Pass),
        2 => Just(Step::ChangeCoordinator),
        1 => Just(Step::AddPartition),
        1 => Just(Step::Seek),
        4 => Just(Step::Classic),
        2 => Just(Step::ClassicLeaves),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, max_shrink_iters: 50_000, ..ProptestConfig::default() })]

    /// A client that has had no answer for a session stops reading, as the protocol demands. Releasing a partition can
    /// take any time, and starting one takes less than a second.
    #[test]
    fn no_partition_has_two_owners_and_all_have_one_in_the_end(
        steps in prop::collection::vec((0usize..4, step()), 0..400),
    ) {
        let mut story = Story::new(7);
        let mut clients = ["0", "1", "2", "3"].map(Client::named);
        clients[0].instance = Some("pod".to_owned());
        let mut classic = Classic::Stopped;
        let mut answered = [story.now.at; 4];
        let mut generation = 1;
        for (serial, (nth, step)) in steps.into_iter().enumerate() {
            let client = &mut clients[nth];
            match step {
                Step::Beat => {
                    let answer = story.send(client);
                    answered[nth] = if answer.is_ok() { story.now.at } else { answered[nth] };
                    client.receive(answer);
                }
                Step::Unanswered => {
                    // A member that loses a claim is removed at once, so that answer is not lost here.
                    let answer = story.send(client);
                    client.receive(answer.and(Err(Code::NotCoordinator.into())));
                }
                Step::Work => client.work(),
                Step::Leave | Step::Crash => {
                    if matches!(step, Step::Leave) {
                        let epoch = if client.instance.is_some() { RESTARTING } else { LEAVING };
                        story.group.remove_consumer(&client.id, epoch, story.now);
                    }
                    *client = Client { instance: client.instance.take(), ..Client::named(&format!("{nth}-{serial}")) };
                }
                Step::Pass(secs) => {
                    clients.iter_mut().for_each(|client| client.owned.extend(client.applying.iter().flatten()));
                    story.pass(secs * SECOND);
                }
                Step::ChangeCoordinator => {
                    story.change_coordinator();
                    // Only its offsets show that a group had classic members.
                    story.now.had_offsets = matches!(classic, Classic::Reading { .. });
                    generation = 1;
                }
                Step::AddPartition => {
                    story.partitions += 1;
                    let layout = story.layout();
                    story.group.set_layout(|| layout);
                }
                Step::Classic => classic.send(&mut story),
                Step::ClassicLeaves => classic.leave(&mut story),
                Step::Seek => {
                    story.group.follow(|_| Some(generation), |_| None);
                    generation += 1;
                    story.group.follow(|_| Some(generation), |_| None);
                }
            }
            for (client, answered) in clients.iter_mut().zip(answered) {
                if story.now.at >= answered + SESSION && client.epoch != JOINING {
                    *client = Client { instance: client.instance.take(), ..Client::named(&client.id) };
                }
            }
            let owned = Vec::from_iter(clients.iter().flat_map(|client| &client.owned));
            prop_assert_eq!(owned.len(), BTreeSet::from_iter(&owned).len(), "after step {}", serial);
            prop_assert!(!classic.reads(&mut story) || owned.is_empty(), "after step {}", serial);
        }
        classic.leave(&mut story);
        for _ in 0..3 {
            story.settle(clients.each_mut());
            story.pass(SESSION / 2 + SECOND);
        }
        let loads = story.settle(clients.each_mut());
        prop_assert_eq!(loads.iter().sum::<usize>(), story.partitions as usize);
        prop_assert!(loads.iter().max().unwrap() - loads.iter().min().unwrap() <= 1, "{:?}", loads);
        prop_assert_eq!(story.group.state().0, "Stable");
    }
}
