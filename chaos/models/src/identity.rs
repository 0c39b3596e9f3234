//! Identity: copies of nodes, old disks and lost files, in every order in which operators start and stop nodes.
//!
//! | here | in the code |
//! |---|---|
//! | `is_linked`, `book` | `raft/src/transport/identity.rs`: a node is the process that answers at its address |
//! | `start`, `home` | `controller/src/membership/place.rs`, `introduction.rs`: copies end, or call only their seeds |
//! | `admits` | `controller/src/membership/relocation.rs`: the leader decides on a new address |
//! | `learn`, `runs` | `controller/src/membership/past.rs`: a missing run is noticed by the nodes that remember it |
//! | `Compare` | `raft/src/recovery`: if all voters answer, no other disk can know more |
//! | `Refill` | the fence, see [`crate::fence`] |
//!
//! The folders 0 to 2 are the originals of three nodes, 3 to 5 their copies. Originals start at address 0, copies at
//! address 1.
//!
//! **Limits.** An election, an entry and its acknowledgement are one step. Only stopped nodes have snapshots. Copies have
//! seeds of their own; a copy that is set up as a moved node is that node. With [`Identities::careful`], an old disk is
//! started only while a node runs that worked with its last run: otherwise no node knows that something is missing.

mod world;

use stateright::{Model, Property};

use crate::explore::Protocol;
use world::{Cut, FOLDERS, Fence, Log, Phase, is_copy, pairs};
pub use world::{Folder, State};

/// A bug that the model must detect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// A caller is believed, wherever it answers.
    CallersBelieved,
    /// A node that starts at another address calls the addresses in its data.
    HomeIgnored,
    /// Nodes do not compare which runs they remember.
    RunsIgnored,
    /// What a node knows of the others is lost when it stops.
    RunsNotSaved,
    /// Fenced replicas wait for others that are not fenced, also if all voters answer.
    NotCompared,
}

impl Bug {
    /// All bugs.
    pub const ALL: [Bug; 5] =
        [Bug::CallersBelieved, Bug::HomeIgnored, Bug::RunsIgnored, Bug::RunsNotSaved, Bug::NotCompared];
}

/// How often each act may still happen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Acts {
    start: u8,
    stop: u8,
    write: u8,
    copy: u8,
    snapshot: u8,
    restore: u8,
    lose_fence: u8,
    lose_tail: u8,
    lose_disk: u8,
    cut: u8,
    part: u8,
}

/// The model and its bounds.
#[derive(Clone, Debug)]
pub struct Identities {
    acts: Acts,
    /// An old disk is started only while a node runs that worked with its last run.
    careful: bool,
    /// The copies have worked by themselves at this address, and their disks may be put into production.
    used_copies_at: Option<u8>,
    /// The planted bug.
    pub bug: Option<Bug>,
}

impl Identities {
    fn new(acts: Acts) -> Identities {
        Identities { acts, careful: false, used_copies_at: None, bug: None }
    }

    /// All folders are copied, and both sides are started and stopped.
    pub fn copies(long: bool) -> Identities {
        let (start, stop) = if long { (5, 4) } else { (4, 3) };
        Identities::new(Acts { start, stop, copy: 1, write: 1, ..Acts::default() })
    }

    /// The copies get a network of their own, and lose it.
    pub fn apart() -> Identities {
        Identities::new(Acts { start: 4, stop: 2, copy: 1, write: 1, part: 1, ..Acts::default() })
    }

    /// Disks lose their fence files, the end of a log, or everything.
    pub fn damaged() -> Identities {
        Identities::new(Acts {
            start: 3,
            stop: 3,
            write: 1,
            lose_fence: 2,
            lose_tail: 1,
            lose_disk: 1,
            ..Acts::default()
        })
    }

    /// A node is cut off while others start.
    pub fn cut_off() -> Identities {
        Identities::new(Acts { start: 2, stop: 2, write: 1, lose_fence: 2, cut: 1, ..Acts::default() })
    }

    /// A disk is replaced by an earlier state of it.
    pub fn old_disk() -> Identities {
        let acts = Acts { start: 3, stop: 4, write: 1, snapshot: 1, restore: 1, lose_fence: 1, ..Acts::default() };
        Identities { careful: true, ..Identities::new(acts) }
    }

    /// As [`Self::old_disk`], while no node runs that could tell.
    pub fn old_disk_alone() -> Identities {
        let acts = Acts { start: 3, stop: 5, write: 1, snapshot: 1, restore: 1, ..Acts::default() };
        Identities::new(acts)
    }

    /// A disk of a copy that has worked by itself at `address` is put into production.
    pub fn disk_of_copy(address: u8) -> Identities {
        let acts = Acts { start: 3, stop: 3, write: 1, restore: 1, lose_fence: 1, ..Acts::default() };
        Identities { used_copies_at: Some(address), ..Identities::new(acts) }
    }

    /// The bounds within which a bug shows.
    pub fn planted(bug: Bug) -> Identities {
        let model = match bug {
            Bug::CallersBelieved | Bug::HomeIgnored => {
                Identities::new(Acts { start: 5, stop: 3, copy: 1, write: 1, ..Acts::default() })
            }
            Bug::RunsIgnored | Bug::RunsNotSaved => Identities { careful: true, ..Identities::old_disk_alone() },
            Bug::NotCompared => Identities::new(Acts { start: 3, stop: 3, lose_fence: 2, ..Acts::default() }),
        };
        Identities { bug: Some(bug), ..model }
    }

    fn has(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }
}

/// A step. Folders are named by their numbers.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Action {
    /// A process starts.
    Start(usize),
    /// A process ends.
    Stop(usize),
    /// The folder of node 3 is saved. The nodes are alike, so it is always that one.
    Snapshot,
    /// It is put back.
    Restore,
    /// The folder of its copy takes its place.
    RestoreCopy,
    /// The file that proves the end of the log is lost.
    LoseFence(usize),
    /// The end of the log is lost.
    LoseTail(usize),
    /// The disk is lost.
    LoseDisk(usize),
    /// All folders are copied.
    Copy,
    /// Copies and originals get networks of their own.
    Part,
    /// A folder's machine is cut off.
    Cut(usize),
    /// The network is whole again.
    Heal,
    /// Nodes `.0` and `.1` give node `.2` its new address.
    Admit(usize, usize, usize),
    /// All voters of one side answer each other, and the most complete one leads.
    Compare(usize),
    /// Node `.0` leads with `.1`, and they acknowledge a record.
    Write(usize, usize),
    /// Node `.1` follows the leader `.0`.
    Follow(usize, usize),
    /// The leader `.0` with `.1` sends the fenced node `.2` what it lacks.
    Refill(usize, usize, usize),
}

impl Identities {
    fn reaches(&self, state: &State, a: usize, b: usize) -> bool {
        a % 3 != b % 3 && usize::from(state.folders[a].book[b % 3]) == b / 3 && state.hears(a, b)
    }

    /// Whether two processes work together.
    fn is_linked(&self, state: &State, a: usize, b: usize) -> bool {
        if !state.is_open(a) || !state.is_open(b) {
            return false;
        }
        if self.has(Bug::CallersBelieved) {
            return self.reaches(state, a, b) || self.reaches(state, b, a);
        }
        // A node that has moved works only with others that have, until it is admitted.
        let has_moved = |folder: usize| usize::from(state.folders[folder].home) != folder / 3;
        self.reaches(state, a, b) && self.reaches(state, b, a) && has_moved(a) == has_moved(b)
    }

    fn lead_together(&self, state: &State, a: usize, b: usize) -> bool {
        state.votes(a) && state.votes(b) && self.is_linked(state, a, b)
    }

    /// Whether `folder` had a majority before the process `new` started, also without the node of `other`.
    fn works(&self, state: &State, folder: usize, other: usize, new: Option<usize>) -> bool {
        let is_third = |third: &usize| Some(*third) != new && *third % 3 != other % 3;
        Some(folder) != new && FOLDERS.filter(is_third).any(|third| self.lead_together(state, folder, third))
    }

    /// `a` learns the run of `b`. If `b` lacks a run or records that `a` remembers, one of them is fenced.
    fn learn(&self, state: &mut State, a: usize, b: usize, new: Option<usize>) {
        let (other, (run, length)) = (state.folders[b], state.folders[a].known[b % 3]);
        let lacks_run = other.runs >> run & 1 == 0;
        if !self.has(Bug::RunsIgnored) && (lacks_run || length > other.log.len()) {
            let is_stranger = lacks_run && self.works(state, b, a, new) && !self.works(state, a, b, new);
            state.folders[if is_stranger { a } else { b }].fence = Fence::Gap;
        }
        state.folders[a].known[b % 3] = (other.run, other.log.len());
    }

    /// What connected nodes learn of each other before anything else happens.
    fn settle(&self, state: &mut State, new: Option<usize>) {
        for (a, b) in pairs() {
            if self.is_linked(state, a, b) {
                self.learn(state, a, b, new);
                if self.careful && state.folders[b].run == state.made[b % 3] {
                    state.saw[b % 3] |= 1 << (a % 3);
                }
            }
        }
    }

    /// Returns false if the process ends, because it is a copy.
    fn start(&self, state: &mut State, id: usize) -> bool {
        let (folder, here) = (state.folders[id], id / 3);
        let home = usize::from(folder.home);
        let has_own_seeds = home != here && !self.has(Bug::HomeIgnored);
        let mut others = FOLDERS.filter(|other| state.is_open(*other) && state.hears(id, *other));
        let is_refused = if has_own_seeds {
            others.any(|other| other / 3 == home)
        } else {
            let knows_another =
                |other: usize| self.reaches(state, id, other) && usize::from(state.folders[other].book[id % 3]) != here;
            home == here && others.any(knows_another)
        };
        if is_refused {
            return false;
        }
        state.made[id % 3] += 1;
        if self.careful {
            state.saw[id % 3] = 0;
        }
        let run = state.made[id % 3];
        let folder = &mut state.folders[id];
        // A folder saves no addresses until a majority has admitted it.
        if has_own_seeds || folder.book[id % 3] != folder.home {
            folder.book = [here as u8; 3];
        }
        (folder.phase, folder.run, folder.runs) = (Phase::Open, run, folder.runs | 1 << run);
        self.settle(state, Some(id));
        true
    }

    /// Whether the leader `leader` may give `moved` its new address: it was where the cluster has it, its run is the
    /// newest, no process answers there now, and its seeds name the cluster.
    fn admits(&self, state: &State, leader: usize, moved: usize) -> bool {
        let (folder, leading) = (&state.folders[moved], &state.folders[leader]);
        let old = leading.book[moved % 3];
        let before = moved % 3 + 3 * usize::from(old);
        (is_copy(leader) == is_copy(moved) || self.has(Bug::HomeIgnored))
            && folder.home == old
            && usize::from(old) != moved / 3
            && folder.runs >> leading.known[moved % 3].0 & 1 == 1
            && state.hears(leader, moved)
            && !(state.is_open(before) && state.hears(leader, before))
    }

    /// These nodes have an entry in common, and so the same catalog.
    fn join(&self, state: &mut State, members: &[usize]) {
        for &id in members {
            let folder = &mut state.folders[id];
            if usize::from(folder.home) != id / 3 {
                folder.book = [folder.home; 3];
            }
            members.iter().for_each(|other| folder.book[other % 3] = (other / 3) as u8);
            folder.home = (id / 3) as u8;
        }
        let first = is_copy(members[0]);
        state.is_mixed |= members.iter().any(|member| is_copy(*member) != first);
        self.settle(state, None);
    }

    fn may_compare(&self, state: &State, side: usize) -> bool {
        let group = [side, side + 1, side + 2];
        let count = |fence| group.iter().filter(|id| state.folders[**id].fence == fence).count();
        let mut links = [(0, 1), (0, 2), (1, 2)].into_iter().map(|(a, b)| (side + a, side + b));
        !self.has(Bug::NotCompared)
            && count(Fence::None) < 2
            && count(Fence::Gap) < 2
            && links.all(|(a, b)| self.is_linked(state, a, b))
    }

    fn acts_of_operators(&self, state: &State, actions: &mut Vec<Action>) {
        let (left, folders) = (&state.left, &state.folders);
        let saw = |id: usize| {
            (0..3).any(|other| state.saw[id % 3] >> other & 1 == 1 && state.is_open(other) && state.hears(id, other))
        };
        for (id, folder) in folders.iter().enumerate() {
            let may_start = folder.is_whole || is_copy(id) || !self.careful || saw(id);
            match folder.phase {
                Phase::Off if left.start > 0 && may_start => actions.push(Action::Start(id)),
                Phase::Open if left.stop > 0 => actions.push(Action::Stop(id)),
                _ => {}
            }
            if is_copy(id) || folder.phase != Phase::Off {
                continue;
            }
            let faults = [
                (left.lose_fence, Action::LoseFence(id)),
                (left.lose_tail, Action::LoseTail(id)),
                (left.lose_disk, Action::LoseDisk(id)),
            ];
            actions.extend(faults.into_iter().filter(|(left, _)| *left > 0).map(|(_, action)| action));
        }
        if folders[2].phase == Phase::Off {
            actions.extend((left.snapshot > 0).then_some(Action::Snapshot));
            let is_other = |old: &Folder| left.restore > 0 && old.phase == Phase::Off && old.run != folders[2].run;
            actions.extend(state.snapshot.filter(is_other).map(|_| Action::Restore));
            actions.extend(is_other(&folders[5]).then_some(Action::RestoreCopy));
        }
        actions.extend((left.copy > 0).then_some(Action::Copy));
        match state.cut {
            Some(_) => actions.push(Action::Heal),
            None if left.part > 0 => actions.push(Action::Part),
            None if left.cut > 0 => actions.extend((0..3).map(Action::Cut)),
            None => {}
        }
    }

    fn act(&self, state: &mut State, action: Action) {
        match action {
            Action::Stop(id) => {
                state.left.stop -= 1;
                state.folders[id].phase = Phase::Off;
                if self.has(Bug::RunsNotSaved) {
                    state.folders[id].known = [(1, 1); 3];
                }
            }
            Action::Snapshot => {
                state.left.snapshot -= 1;
                state.snapshot = Some(state.folders[2]);
            }
            Action::Restore | Action::RestoreCopy => {
                state.left.restore -= 1;
                let old = if action == Action::Restore { state.snapshot } else { Some(state.folders[5]) };
                let old = old.unwrap_or(state.folders[2]);
                state.folders[2] = Folder { is_whole: false, ..old };
            }
            Action::LoseFence(id) => {
                state.left.lose_fence -= 1;
                doubt(&mut state.folders[id]);
            }
            Action::LoseTail(id) => {
                state.left.lose_tail -= 1;
                let folder = &mut state.folders[id];
                doubt(folder);
                (folder.log, folder.is_whole) = (folder.log.without_last(), false);
            }
            Action::LoseDisk(id) => {
                state.left.lose_disk -= 1;
                (state.folders[id].phase, state.folders[id].is_whole) = (Phase::Gone, false);
            }
            Action::Copy => {
                state.left.copy -= 1;
                for id in 0..3 {
                    let original = state.folders[id];
                    let phase = if original.phase == Phase::Gone { Phase::Gone } else { Phase::Off };
                    state.folders[id + 3] = Folder { phase, is_whole: false, ..original };
                }
            }
            Action::Part => (state.left.part, state.cut) = (state.left.part - 1, Some(Cut::Copies)),
            Action::Cut(id) => (state.left.cut, state.cut) = (state.left.cut - 1, Some(Cut::Folder(id))),
            Action::Heal => {
                state.cut = None;
                self.settle(state, None);
            }
            _ => {}
        }
    }
}

fn doubt(folder: &mut Folder) {
    if folder.fence == Fence::None {
        folder.fence = Fence::InDoubt;
    }
}

impl Model for Identities {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let original = Folder {
            phase: Phase::Open,
            log: Log::of(&[0]),
            fence: Fence::None,
            run: 1,
            runs: 1 << 1,
            known: [(1, 1); 3],
            book: [0; 3],
            home: 0,
            is_whole: true,
        };
        let none = Folder { phase: Phase::Gone, is_whole: false, ..original };
        let mut state = State {
            folders: [original, original, original, none, none, none],
            records: vec![(1, true)],
            made: [1; 3],
            saw: [7; 3],
            snapshot: None,
            cut: None,
            left: self.acts,
            is_lost: false,
            is_mixed: false,
        };
        if let Some(home) = self.used_copies_at {
            // Nodes 1 and 2 went on without node 3, and the copies by themselves.
            let went_on = Folder { log: Log::of(&[0, 2]), ..original };
            let copy = Folder {
                phase: Phase::Off,
                log: Log::of(&[0, 1]),
                run: 2,
                runs: 0b110,
                known: [(2, 2); 3],
                book: [home; 3],
                home,
                ..none
            };
            state.folders = [went_on, went_on, Folder { phase: Phase::Off, ..original }, copy, copy, copy];
            (state.records, state.made) = (vec![(1, true), (5, false), (2, true)], [2; 3]);
            self.settle(&mut state, None);
        }
        vec![state]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        self.acts_of_operators(state, actions);
        for (a, b) in pairs().filter(|(a, b)| self.lead_together(state, *a, *b)) {
            let third = |id: &usize| id % 3 != a % 3 && id % 3 != b % 3;
            let has_moved = |id: &usize| state.is_open(*id) && usize::from(state.folders[*id].home) != id / 3;
            let admitted = FOLDERS.filter(third).filter(has_moved).filter(|id| self.admits(state, a, *id));
            actions.extend(admitted.map(|id| Action::Admit(a, b, id)));
            if state.end(state.folders[a].log) < state.end(state.folders[b].log) {
                continue;
            }
            if state.left.write > 0 {
                actions.push(Action::Write(a, b));
            }
            if state.folders[a].log != state.folders[b].log || state.loses(a, b) {
                actions.push(Action::Follow(a, b));
                continue;
            }
            let is_fenced = |id: &usize| state.is_open(*id) && !state.votes(*id) && self.is_linked(state, a, *id);
            actions.extend(FOLDERS.filter(third).filter(is_fenced).map(|id| Action::Refill(a, b, id)));
        }
        actions.extend([0, 3].into_iter().filter(|side| self.may_compare(state, *side)).map(Action::Compare));
    }

    fn next_state(&self, before: &State, action: Action) -> Option<State> {
        let mut next = before.clone();
        match action {
            Action::Start(id) => {
                next.left.start -= 1;
                if !self.start(&mut next, id) {
                    return None;
                }
            }
            Action::Admit(a, b, moved) => self.join(&mut next, &[a, b, moved]),
            Action::Compare(side) => {
                // If one log has a gap, the other two have everything that a majority has acknowledged. A log with a gap
                // may also come from elsewhere, and have a later term.
                let has_no_gap = |id: &usize| before.folders[*id].fence != Fence::Gap;
                let best = (side..side + 3).filter(has_no_gap).max_by_key(|id| before.end(before.folders[*id].log))?;
                next.is_lost = before.loses(best, best);
                for folder in &mut next.folders[side..side + 3] {
                    (folder.fence, folder.log) = (Fence::None, before.folders[best].log);
                }
                self.settle(&mut next, None);
            }
            Action::Write(a, b) => {
                next.left.write -= 1;
                next.is_lost = before.loses(a, b);
                let log = before.folders[a].log;
                // A record that copies have acknowledged with an original is none of the originals alone.
                next.records.push((before.end(log).0 + 1, !is_copy(a) && !is_copy(b)));
                let log = log.with(before.records.len() as u8);
                (next.folders[a].log, next.folders[b].log) = (log, log);
                self.join(&mut next, &[a, b]);
            }
            Action::Follow(a, b) => {
                next.is_lost = before.loses(a, b);
                next.folders[b].log = before.folders[a].log;
                self.join(&mut next, &[a, b]);
            }
            Action::Refill(a, b, fenced) => {
                (next.folders[fenced].log, next.folders[fenced].fence) = (before.folders[a].log, Fence::None);
                self.join(&mut next, &[a, b, fenced]);
            }
            act => self.act(&mut next, act),
        }
        (next != *before).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("no leader lacks an acknowledged record", |_, state: &State| !state.is_lost),
            Property::always("copies and originals never form one cluster", |_, state: &State| !state.is_mixed),
        ]
    }
}

impl Protocol for Identities {
    /// A group has a leader when all original nodes run. Where disks were replaced, an operator may have to decide.
    fn is_finished(&self, state: &State) -> bool {
        let originals = &state.folders[..3];
        let has_leader =
            pairs().filter(|(a, b)| !is_copy(*a) && !is_copy(*b)).any(|(a, b)| self.lead_together(state, a, b));
        has_leader
            || state.cut.is_some()
            || originals.iter().any(|folder| folder.phase != Phase::Open || !folder.is_whole)
    }

    fn is_fault(&self, action: &Action) -> bool {
        !matches!(
            action,
            Action::Admit(..) | Action::Compare(_) | Action::Write(..) | Action::Follow(..) | Action::Refill(..)
        )
    }
}
