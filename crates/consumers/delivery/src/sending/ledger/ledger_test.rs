//! Services that refuse, throttle and recover. A record is its index.

use proptest::prelude::*;

use super::*;

/// A plan, and what a service has seen of it.
struct Story {
    ledger: Ledger,
    now: Instant,
    requests: Vec<Vec<usize>>,
    taken: Vec<usize>,
}

fn refused(blame: Blame) -> Fate {
    Fate::Refused(blame, "no".into())
}

fn busy() -> Fate {
    Fate::Later("busy".into(), Duration::ZERO)
}

fn refusing_if(refuses: bool) -> Response {
    Response::Whole(if refuses { refused(Blame::Implied) } else { Fate::Taken })
}

fn each(records: &[usize], fate: impl Fn(usize) -> Fate) -> Response {
    Response::Each(records.iter().copied().map(fate).collect())
}

impl Story {
    fn new(count: usize, per_request: usize) -> Story {
        let requests = RequestLimits { records: per_request, bytes: usize::MAX }.divide((0..count).map(|_| 1));
        let ledger = Ledger::new(requests, GiveUp::ByEvidence);
        Story { ledger, now: Instant::now(), requests: Vec::new(), taken: Vec::new() }
    }

    /// Returns the records that are given up, or `None` if the position holds. `service` gets the number of the request.
    fn attempt(&mut self, service: impl Fn(usize, &[usize]) -> Response) -> Option<Vec<usize>> {
        while let Some(records) = self.ledger.next_request() {
            let response = service(self.requests.len(), records);
            if response == Response::Whole(Fate::Taken) {
                self.taken.extend(records);
            }
            self.requests.push(records.to_vec());
            self.ledger.enter(response, self.now).ok()?;
        }
        Some(self.ledger.given_up().into_iter().map(|(record, _)| record).collect())
    }
}

#[test]
fn a_request_ends_at_its_records_or_bytes_and_a_large_record_comes_alone() {
    let requests = RequestLimits { records: 2, bytes: 10 }.divide([1, 1, 1, 99, 5, 5].into_iter());
    assert_eq!(requests, [vec![0, 1], vec![2], vec![3], vec![4, 5]]);
}

#[test]
fn bad_records_are_given_up_in_one_attempt_wherever_they_stand() {
    for bad in [vec![0], vec![99], vec![0, 1, 2], vec![98, 99], vec![7, 50]] {
        let given_up = Story::new(100, 100).attempt(|_, records| refusing_if(records.iter().any(|r| bad.contains(r))));
        assert_eq!(given_up, Some(bad));
    }
}

#[test]
fn a_service_that_refuses_everything_gets_few_requests_and_later_all_records_in_order() {
    let mut story = Story::new(10_000, 5_000);
    assert_eq!(story.attempt(|number, _| refusing_if(number > 0)), None);
    assert_eq!(story.requests.len(), 1 + REFUSALS_MAX[0]);
    assert_eq!(story.attempt(|_, _| refusing_if(false)), Some(vec![]));
    assert_eq!(story.taken, Vec::from_iter(0..10_000));
}

#[test]
fn trouble_that_begins_while_a_bad_record_is_searched_costs_only_that_one() {
    let mut story = Story::new(1_000, 1_000);
    assert_eq!(story.attempt(|number, records| refusing_if(number > 12 || records.contains(&0))), None);
    assert_eq!(story.attempt(|_, records| refusing_if(records.contains(&0))), Some(vec![0]));
}

#[test]
fn five_minutes_of_refusals_give_records_up_and_an_outage_before_them_does_not_count() {
    let mut story = Story::new(3, 3);
    assert_eq!(story.attempt(|_, _| Response::Whole(busy())), None);
    for (waited_secs, given_up) in [(3_600, None), (299, None), (1, Some(vec![0, 1, 2]))] {
        story.now += Duration::from_secs(waited_secs);
        assert_eq!(story.attempt(|_, _| refusing_if(true)), given_up);
    }
}

#[test]
fn an_index_that_refuses_all_documents_holds_them_unless_they_are_alone_or_named() {
    for (count, blame, later) in [
        (2, Blame::Denied, None),
        (2, Blame::Unknown, None),
        (2, Blame::Named, Some(vec![0, 1])),
        (1, Blame::Denied, Some(vec![0])),
        (1, Blame::Unknown, Some(vec![0])),
    ] {
        let mut story = Story::new(count, 9);
        assert_eq!(story.attempt(|_, records| each(records, |_| refused(blame))), None);
        story.now += GIVE_UP_AFTER;
        assert_eq!(story.attempt(|_, records| each(records, |_| refused(blame))), later, "{count} {blame:?}");
    }
}

#[test]
fn only_the_documents_that_have_to_wait_are_sent_again() {
    let mut story = Story::new(4, 4);
    let fates = [Fate::Taken, busy(), refused(Blame::Unknown), refused(Blame::Denied)];
    assert_eq!(story.attempt(|_, records| each(records, |record| fates[record].clone())), None);
    let given_up = (0..2).find_map(|_| story.attempt(|_, _| refusing_if(false)));
    assert_eq!((given_up, story.taken), (Some(vec![2]), vec![1, 3]));
}

#[test]
fn without_an_error_output_a_record_is_offered_until_it_is_taken() {
    let mut story = Story::new(2, 2);
    story.ledger.give_up = GiveUp::Never;
    for _ in 0..3 {
        assert_eq!(story.attempt(|_, records| refusing_if(records.contains(&0))), None);
        story.now += GIVE_UP_AFTER;
    }
    assert_eq!((story.attempt(|_, _| refusing_if(false)), story.taken), (Some(vec![]), vec![1, 0]));
}

proptest! {
    #[test]
    fn a_short_trouble_costs_no_record(count in 1..200_usize, size in 1..80_usize, from in 0..9_usize, len in 0..300_usize) {
        let mut story = Story::new(count, size);
        let given_up = (0..=len).find_map(|_| story.attempt(|number, _| refusing_if((from..from + len).contains(&number))));
        story.taken.sort_unstable();
        prop_assert_eq!((given_up, story.taken), (Some(vec![]), Vec::from_iter(0..count)));
    }

    #[test]
    fn a_throttling_service_takes_each_good_record_once_and_in_order(
        is_bad in prop::collection::vec(any::<bool>(), 1..100), size in 1..80_usize, period in 2..9_usize,
    ) {
        let mut story = Story::new(is_bad.len(), size);
        let given_up = (0..5_000).find_map(|_| {
            story.now += Duration::from_secs(60);
            story.attempt(|number, records| match number % period {
                0 => Response::Whole(busy()),
                _ => refusing_if(records.iter().any(|record| is_bad[*record])),
            })
        });
        let (bad, good): (Vec<usize>, Vec<usize>) = (0..is_bad.len()).partition(|record| is_bad[*record]);
        prop_assert_eq!((given_up, story.taken), (Some(bad), good));
    }
}
