//! The messages between nodes, and their encoding in frames.
//!
//! ```text
//! request: number u64 │ kind u8 │ group u64 │ fields …
//! reply:   number u64 │ kind u8 │ fields …
//! append:  vote │ prev │ commit │ count u32 │ count × (term u64, head u32, body u32) │ heads and bodies
//! ```
//! The entries of one append follow `prev` without a gap, so their indexes are not written.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use openraft::raft::{AppendEntriesRequest, VoteRequest, VoteResponse};
use prost::Message;
use thalweg_storage::LogEntry;
use thalweg_types::{GroupId, UnixMillis, crc32c};

use super::Frame;
use crate::adapter::codec::{self, LogId, Malformed, SnapshotMeta, StoredMembers, TypeConfig, Vote};
use crate::compare::Detail;
use crate::fitness::condition::Condition;

/// A request to another node.
#[derive(Clone, Debug)]
pub(crate) enum Request {
    /// Entries, or none as a heartbeat.
    Append(GroupId, AppendEntriesRequest<TypeConfig>),
    /// Asks for a vote. The flag tells whether all [witnesses](crate::recovery::fence::witnesses) have voted for
    /// the candidate, so that a fenced replica may vote too.
    Vote(GroupId, VoteRequest<TypeConfig>, bool),
    /// Asks whether the receiver would vote for the candidate; the fields are those of `Vote`.
    PreVote(GroupId, VoteRequest<TypeConfig>, bool),
    /// A whole snapshot in one message, because snapshots are small.
    Snapshot(GroupId, Vote, Option<LogId>, StoredMembers, Bytes),
    /// Names the node that takes over leadership.
    Transfer(GroupId, Vote, u64, Option<LogId>),
    /// Asks a follower whether it can fall asleep at this term and last index.
    Hibernate(GroupId, u64, u64),
    /// Asks for the entry of this index and term, whose bytes are damaged at the sender. The flag tells
    /// whether a snapshot that covers the entry will do as well.
    Fetch(GroupId, u64, u64, bool),
    /// Asks for the replica's state once it has applied this index. Needs feature level 7.
    Inspect(GroupId, u64, Detail),
    /// Asks whether the node is alive.
    Ping,
    /// A ping that also asks for the node's condition. Versions that do not know this request read it as `Ping`.
    Checkup {
        /// Bytes that only make the request larger.
        padding: usize,
    },
}

/// The outcome of an append.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AppendResult {
    /// Everything up to here matches the leader's log and is durable.
    Matched(Option<LogId>),
    /// The entry before the first one is missing here, or differs.
    Conflict(LogId),
    /// This replica knows a vote of a higher term.
    HigherVote(Vote),
}

/// What a node reports in its answer to a ping.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PingAnswer {
    /// Its present time.
    pub(crate) now: UnixMillis,
    /// Whether its disk has no room for records.
    pub(crate) disk_full: bool,
    /// The newest durable block of its log. Older versions do not report it, nor do nodes that have just started.
    pub(crate) durable_block: Option<u64>,
}

impl PingAnswer {
    fn encode(&self, to: &mut BytesMut) {
        to.put_u64_le(self.now.0);
        to.put_u8(u8::from(self.disk_full));
        self.durable_block.iter().for_each(|block| to.put_u64_le(*block));
    }

    /// Older versions end after the time, or after the flag.
    fn decode(mut from: Bytes) -> Result<Option<PingAnswer>, Malformed> {
        if from.is_empty() {
            return Ok(None);
        }
        Ok(Some(PingAnswer {
            now: UnixMillis(codec::get_u64(&mut from, "time")?),
            disk_full: codec::get_u8(&mut from, "disk full").unwrap_or(0) == 1,
            durable_block: codec::get_u64(&mut from, "durable block").ok(),
        }))
    }
}

/// The answer to a [`Request`].
#[derive(Clone, Debug)]
pub(crate) enum Reply {
    /// To an append.
    Append(AppendResult),
    /// To a vote or pre-vote.
    Vote(VoteResponse<TypeConfig>),
    /// To a pre-vote: this replica is fenced, but only [in doubt](thalweg_storage::Fence::InDoubt). Versions that do not know
    /// this reply read it as a refused `Vote`.
    InDoubt(VoteResponse<TypeConfig>),
    /// To a snapshot: the receiver's vote.
    Snapshot(Vote),
    /// To a ping, transfer or hibernation: done, or accepted.
    Yes,
    /// To a ping. Versions that do not know this reply read it as `Yes`.
    Alive(PingAnswer),
    /// To a checkup.
    Checkup(Arc<Condition>, Option<PingAnswer>),
    /// Not done, not accepted, or not available.
    No,
    /// To a fetch.
    Entry(LogEntry),
    /// To a fetch: the entry is trimmed here, and this snapshot stands for it.
    Trimmed(SnapshotMeta, Bytes),
    /// To an inspection: the index to which the answer applies, and the encoded digest or the checkpoint.
    Inspected(u64, Bytes),
    /// This node cannot answer for the group now; has the reason.
    Refused(String),
}

/// Number, kind and group.
const REQUEST_HEAD_BYTES: usize = 8 + 1 + 8;
const APPEND: u8 = 1;
const VOTE: u8 = 2;
const PRE_VOTE: u8 = 3;
const SNAPSHOT: u8 = 4;
const TRANSFER: u8 = 5;
const HIBERNATE: u8 = 6;
const PING: u8 = 7;
const FETCH: u8 = 8;
const INSPECT: u8 = 9;

impl Request {
    /// The group that the request concerns. A ping concerns none and carries the controller's id.
    pub(crate) fn group(&self) -> GroupId {
        match self {
            Request::Append(group, _)
            | Request::Vote(group, ..)
            | Request::PreVote(group, ..)
            | Request::Snapshot(group, ..)
            | Request::Transfer(group, ..)
            | Request::Hibernate(group, ..)
            | Request::Fetch(group, ..)
            | Request::Inspect(group, ..) => *group,
            Request::Ping | Request::Checkup { .. } => GroupId::CONTROLLER,
        }
    }

    pub(crate) fn encode(self, number: u64) -> Frame {
        let mut to = BytesMut::with_capacity(128);
        let group = self.group().0;
        let mut start = |kind: u8| {
            to.put_u64_le(number);
            to.put_u8(kind);
            to.put_u64_le(group);
        };
        match self {
            Request::Append(_, append) => {
                start(APPEND);
                return encode_append(to, append);
            }
            Request::Vote(_, vote, witnessed) => {
                start(VOTE);
                put_vote_request(&mut to, &vote, witnessed);
            }
            Request::PreVote(_, vote, witnessed) => {
                start(PRE_VOTE);
                put_vote_request(&mut to, &vote, witnessed);
            }
            Request::Snapshot(_, vote, last, members, data) => {
                start(SNAPSHOT);
                codec::put_vote(&mut to, &vote);
                codec::put_log_id(&mut to, last.as_ref());
                codec::put_stored_members(&mut to, &members);
                return Frame { parts: vec![to.freeze(), data] };
            }
            Request::Transfer(_, vote, node, last) => {
                start(TRANSFER);
                codec::put_vote(&mut to, &vote);
                to.put_u64_le(node);
                codec::put_log_id(&mut to, last.as_ref());
            }
            Request::Hibernate(_, term, last) => {
                start(HIBERNATE);
                to.put_u64_le(term);
                to.put_u64_le(last);
            }
            // Older versions do not read the last field.
            Request::Fetch(_, index, term, or_snapshot) => {
                start(FETCH);
                to.put_u64_le(index);
                to.put_u64_le(term);
                to.put_u8(u8::from(or_snapshot));
            }
            Request::Inspect(_, index, detail) => {
                start(INSPECT);
                to.put_u64_le(index);
                to.put_u8(u8::from(detail == Detail::Checkpoint));
            }
            Request::Ping => start(PING),
            Request::Checkup { padding } => {
                start(PING);
                to.put_u8(1);
                to.put_bytes(0, padding);
            }
        }
        Frame::whole(to.freeze())
    }

    /// The number and the request in a frame.
    pub(crate) fn decode(mut frame: Frame) -> Result<(u64, Request), Malformed> {
        let head = frame.front(REQUEST_HEAD_BYTES);
        let number = codec::get_u64(head, "request")?;
        let kind = codec::get_u8(head, "request")?;
        let group = GroupId(codec::get_u64(head, "request")?);
        if kind == APPEND {
            return Ok((number, Request::Append(group, decode_append(frame)?)));
        }
        let mut from = frame.into_bytes();
        let request = match kind {
            VOTE | PRE_VOTE => {
                let (vote, witnessed) = get_vote_request(&mut from)?;
                if kind == VOTE {
                    Request::Vote(group, vote, witnessed)
                } else {
                    Request::PreVote(group, vote, witnessed)
                }
            }
            SNAPSHOT => {
                let vote = codec::get_vote(&mut from)?;
                let last = codec::get_log_id(&mut from)?;
                let members = codec::get_stored_members(&mut from)?;
                Request::Snapshot(group, vote, last, members, from)
            }
            TRANSFER => {
                let vote = codec::get_vote(&mut from)?;
                let node = codec::get_u64(&mut from, "transfer")?;
                Request::Transfer(group, vote, node, codec::get_log_id(&mut from)?)
            }
            HIBERNATE => {
                let term = codec::get_u64(&mut from, "hibernate")?;
                Request::Hibernate(group, term, codec::get_u64(&mut from, "hibernate")?)
            }
            FETCH => {
                let index = codec::get_u64(&mut from, "fetch")?;
                let term = codec::get_u64(&mut from, "fetch")?;
                Request::Fetch(group, index, term, from.first() == Some(&1))
            }
            INSPECT => {
                let index = codec::get_u64(&mut from, "inspect")?;
                let is_whole = codec::get_u8(&mut from, "inspect")? == 1;
                Request::Inspect(group, index, if is_whole { Detail::Checkpoint } else { Detail::Digest })
            }
            PING if from.is_empty() => Request::Ping,
            PING => Request::Checkup { padding: from.len() - 1 },
            _ => return Err(Malformed("request kind")),
        };
        Ok((number, request))
    }
}

/// Flags of a vote request.
const TRANSFER_ELECTION: u8 = 1;
const WITNESSED: u8 = 2;

fn put_vote_request(to: &mut BytesMut, request: &VoteRequest<TypeConfig>, witnessed: bool) {
    codec::put_vote(to, &request.vote);
    codec::put_log_id(to, request.last_log_id.as_ref());
    let transfer = if request.leadership_transfer_from.is_some() { TRANSFER_ELECTION } else { 0 };
    to.put_u8(transfer | if witnessed { WITNESSED } else { 0 });
}

fn get_vote_request(from: &mut Bytes) -> Result<(VoteRequest<TypeConfig>, bool), Malformed> {
    let (vote, last_log_id) = (codec::get_vote(from)?, codec::get_log_id(from)?);
    let flags = codec::get_u8(from, "vote request")?;
    // The frame does not name the leader that hands over. The candidate's vote stands in until the receiver replaces it.
    let leadership_transfer_from = (flags & TRANSFER_ELECTION != 0).then_some(vote);
    Ok((VoteRequest { vote, last_log_id, leadership_transfer_from }, flags & WITNESSED != 0))
}

fn encode_append(mut to: BytesMut, append: AppendEntriesRequest<TypeConfig>) -> Frame {
    codec::put_vote(&mut to, &append.vote);
    codec::put_log_id(&mut to, append.prev_log_id.as_ref());
    codec::put_log_id(&mut to, append.leader_commit.as_ref());
    to.put_u32_le(append.entries.len() as u32);
    let entries: Vec<LogEntry> = append.entries.into_iter().map(codec::to_log_entry).collect();
    for entry in &entries {
        to.put_u64_le(entry.term);
        to.put_u32_le(entry.head.len() as u32);
        to.put_u32_le(entry.body.len() as u32);
    }
    let mut parts = Vec::with_capacity(1 + 2 * entries.len());
    parts.push(to.freeze());
    entries.into_iter().for_each(|entry| parts.extend([entry.head, entry.body]));
    Frame { parts }
}

/// Bytes before the entries, at most: the vote, two log ids, the count.
const APPEND_HEAD_BYTES: usize = 17 + 17 + 17 + 4;

fn decode_append(mut from: Frame) -> Result<AppendEntriesRequest<TypeConfig>, Malformed> {
    let head = from.front(APPEND_HEAD_BYTES);
    let vote = codec::get_vote(head)?;
    let prev_log_id = codec::get_log_id(head)?;
    let leader_commit = codec::get_log_id(head)?;
    let count = codec::get_u32(head, "append")? as usize;
    let mut take = |bytes: usize| from.take(bytes).ok_or(Malformed("append"));
    let mut sizes = take(count.saturating_mul(16))?;
    let first = prev_log_id.map_or(Some(0), |id| id.index.checked_add(1)).ok_or(Malformed("append"))?;
    let end = first.checked_add(count as u64).ok_or(Malformed("append"))?;
    let mut entries = Vec::with_capacity(count);
    for index in first..end {
        let term = codec::get_u64(&mut sizes, "append")?;
        let head_length = codec::get_u32(&mut sizes, "append")? as usize;
        let body_length = codec::get_u32(&mut sizes, "append")? as usize;
        let (head, body) = (take(head_length)?, take(body_length)?);
        entries.push(codec::from_log_entry(LogEntry { index, term, head, body })?);
    }
    Ok(AppendEntriesRequest { vote, prev_log_id, entries, leader_commit })
}

/// In place of whether a vote is granted.
const IN_DOUBT: u8 = 2;
const MATCHED: u8 = 1;
const CONFLICT: u8 = 2;
const HIGHER_VOTE: u8 = 3;
const VOTED: u8 = 4;
const INSTALLED: u8 = 5;
const YES: u8 = 6;
const NO: u8 = 7;
const REFUSED: u8 = 8;
const ENTRY: u8 = 9;
const TRIMMED: u8 = 10;
const CHECKUP: u8 = 11;
const INSPECTED: u8 = 12;

impl Reply {
    pub(crate) fn encode(&self, number: u64) -> Frame {
        let mut to = BytesMut::with_capacity(64);
        to.put_u64_le(number);
        match self {
            Reply::Append(AppendResult::Matched(id)) => {
                to.put_u8(MATCHED);
                codec::put_log_id(&mut to, id.as_ref());
            }
            Reply::Append(AppendResult::Conflict(id)) => {
                to.put_u8(CONFLICT);
                codec::put_log_id(&mut to, Some(id));
            }
            Reply::Append(AppendResult::HigherVote(vote)) => {
                to.put_u8(HIGHER_VOTE);
                codec::put_vote(&mut to, vote);
            }
            Reply::Vote(response) | Reply::InDoubt(response) => {
                to.put_u8(VOTED);
                codec::put_vote(&mut to, &response.vote);
                codec::put_log_id(&mut to, response.last_log_id.as_ref());
                to.put_u8(if matches!(self, Reply::InDoubt(_)) { IN_DOUBT } else { response.vote_granted.into() });
            }
            Reply::Snapshot(vote) => {
                to.put_u8(INSTALLED);
                codec::put_vote(&mut to, vote);
            }
            Reply::Yes => to.put_u8(YES),
            Reply::Alive(answer) => {
                to.put_u8(YES);
                answer.encode(&mut to);
            }
            Reply::Checkup(condition, answer) => {
                to.put_u8(CHECKUP);
                condition.encode_length_delimited(&mut to).expect("the buffer grows");
                answer.iter().for_each(|answer| answer.encode(&mut to));
            }
            Reply::No => to.put_u8(NO),
            Reply::Entry(entry) => {
                to.put_u8(ENTRY);
                to.put_u64_le(entry.index);
                to.put_u64_le(entry.term);
                to.put_u32_le(checksum_of(&entry.head, &entry.body));
                to.put_u32_le(entry.head.len() as u32);
                return Frame { parts: vec![to.freeze(), entry.head.clone(), entry.body.clone()] };
            }
            Reply::Trimmed(meta, data) => {
                to.put_u8(TRIMMED);
                let mut head = BytesMut::new();
                codec::put_log_id(&mut head, meta.last_log_id.as_ref());
                codec::put_stored_members(&mut head, &meta.last_membership);
                to.put_u32_le(checksum_of(&head, data));
                to.put_u32_le(head.len() as u32);
                return Frame { parts: vec![to.freeze(), head.freeze(), data.clone()] };
            }
            Reply::Inspected(index, state) => {
                to.put_u8(INSPECTED);
                to.put_u64_le(*index);
                to.put_u32_le(checksum_of(&[], state));
                to.put_u32_le(0);
                return Frame { parts: vec![to.freeze(), state.clone()] };
            }
            Reply::Refused(why) => {
                to.put_u8(REFUSED);
                to.put_slice(why.as_bytes());
            }
        }
        Frame::whole(to.freeze())
    }

    /// The number and the reply in a frame.
    pub(crate) fn decode(mut from: Bytes) -> Result<(u64, Reply), Malformed> {
        let number = codec::get_u64(&mut from, "reply")?;
        let reply = match codec::get_u8(&mut from, "reply")? {
            MATCHED => Reply::Append(AppendResult::Matched(codec::get_log_id(&mut from)?)),
            CONFLICT => {
                let id = codec::get_log_id(&mut from)?.ok_or(Malformed("conflict"))?;
                Reply::Append(AppendResult::Conflict(id))
            }
            HIGHER_VOTE => Reply::Append(AppendResult::HigherVote(codec::get_vote(&mut from)?)),
            VOTED => {
                let vote = codec::get_vote(&mut from)?;
                let last = codec::get_log_id(&mut from)?;
                match codec::get_u8(&mut from, "vote reply")? {
                    IN_DOUBT => Reply::InDoubt(VoteResponse::new(vote, last, false)),
                    granted => Reply::Vote(VoteResponse::new(vote, last, granted == 1)),
                }
            }
            INSTALLED => Reply::Snapshot(codec::get_vote(&mut from)?),
            YES => PingAnswer::decode(from)?.map_or(Reply::Yes, Reply::Alive),
            CHECKUP => {
                let condition = Condition::decode_length_delimited(&mut from).map_err(|_| Malformed("condition"))?;
                Reply::Checkup(Arc::new(condition), PingAnswer::decode(from)?)
            }
            NO => Reply::No,
            ENTRY => Reply::Entry(get_entry(from)?),
            TRIMMED => get_trimmed(from)?,
            INSPECTED => Reply::Inspected(codec::get_u64(&mut from, "state")?, get_checked(from, "state")?.1),
            REFUSED => Reply::Refused(String::from_utf8_lossy(&from).into_owned()),
            _ => return Err(Malformed("reply kind")),
        };
        Ok((number, reply))
    }
}

/// Reads the entry of a reply. The copy permanently replaces a damaged entry, so it has a checksum of its
/// own.
fn get_entry(mut from: Bytes) -> Result<LogEntry, Malformed> {
    let index = codec::get_u64(&mut from, "entry")?;
    let term = codec::get_u64(&mut from, "entry")?;
    let (head, body) = get_checked(from, "entry")?;
    Ok(LogEntry { index, term, head, body })
}

/// Reads the snapshot of a reply. It permanently replaces entries, so it has a checksum as well.
fn get_trimmed(from: Bytes) -> Result<Reply, Malformed> {
    let (mut head, data) = get_checked(from, "given up")?;
    let (last_log_id, last_membership) = (codec::get_log_id(&mut head)?, codec::get_stored_members(&mut head)?);
    Ok(Reply::Trimmed(SnapshotMeta { last_log_id, last_membership }, data))
}

/// `checksum u32 │ length of the first part u32 │ first part │ the rest`
fn get_checked(mut from: Bytes, what: &'static str) -> Result<(Bytes, Bytes), Malformed> {
    let checksum = codec::get_u32(&mut from, what)?;
    let length = codec::get_u32(&mut from, what)? as usize;
    let first = codec::get_bytes(&mut from, length, what)?;
    let intact = checksum_of(&first, &from) == checksum;
    if intact { Ok((first, from)) } else { Err(Malformed(what)) }
}

fn checksum_of(first: &[u8], rest: &[u8]) -> u32 {
    crc32c(first) ^ crc32c(rest).rotate_left(1)
}

#[cfg(test)]
mod message_test;
