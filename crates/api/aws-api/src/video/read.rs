//! `ListFragments`, `GetMedia`, `GetMediaForFragmentList` and `GetClip`.
//!
//! Holds: an answer has one fragment in memory at a time. After a failure it is cut, because most programs read no tags.

use std::time::Duration;

use serde_json::{Value, json};
use thalweg_access::Flow;
use thalweg_aws_protocol::ErrorKind;
use thalweg_aws_protocol::token::{BadToken, Listing};
use thalweg_types::{SequenceNumber, UnixMillis};
use thalweg_video::media::{AWS_TAG_PREFIX, cluster_offset, tags_element};
use thalweg_video::{Clip, Cursor, Fragment, Selection, Start, TimeSource, VideoError};
use tokio::time::Instant;

use super::input::{StartSelector, StartType, TimeRange, plain_base64, required, seconds, within};
use super::outflow::{self, End, Outflow};
use super::target::Reading;
use super::{Answer, Exception, Input, Target, respond};
use crate::conversions::page_tokens;

const MATROSKA: &str = "video/webm";
pub(super) const MP4: &str = "video/mp4";
/// Of a page, and of a list in a request.
const FRAGMENTS_MAX: u32 = 1_000;
/// `GetClip` checks so many fragments before it responds. AWS allows 200 in a clip.
const CHECKED_FRAGMENTS_MAX: u32 = 10_000;
/// How long `GetMedia` waits for the next fragment, and how long one read does.
const FOLLOW_FOR: Duration = Duration::from_secs(30);
const READ_WAIT: Duration = Duration::from_secs(5);

pub(super) async fn list(reading: Reading, input: &Input) -> Answer {
    let Target { gateway, call, stream, .. } = &reading.target;
    let limit = within("MaxResults", input.max_results.unwrap_or(FRAGMENTS_MAX), 1..=FRAGMENTS_MAX)? as usize;
    let mut range = input.range()?;
    let mut cursor = match input.page_token() {
        Some(token) => {
            let token = page_tokens::opened_of(gateway, call, (Listing::Fragments, stream.id), &token)?;
            let after = token.after.parse().map_err(|_| BadToken.as_page())?;
            range = serde_json::from_slice::<TimeRange>(&token.detail).map_err(|_| BadToken.as_page())?;
            reading.reader.cursor(Start::After(after)).await?.within(range.selection())
        }
        None => reading.reader.select(range.selection()).await?,
    };
    let mut page = Vec::new();
    while page.len() <= limit
        && let Some(fragment) = cursor.next(Duration::ZERO).await?
    {
        page.push(fragment);
    }
    let last = (page.len() > limit).then(|| page[limit - 1].number.to_string());
    let next =
        page_tokens::next(gateway, call, (Listing::Fragments, Some(stream.id)), last, json!(range).to_string().into())?;
    let fragments: Value = page.iter().take(limit).map(described).collect();
    Ok(respond(json!({"Fragments": fragments, "NextToken": next.map(plain_base64)})))
}

fn described(fragment: &Fragment) -> Value {
    json!({
        "FragmentNumber": fragment.number,
        "FragmentSizeInBytes": fragment.bytes,
        "ProducerTimestamp": seconds(fragment.producer_time),
        "ServerTimestamp": seconds(fragment.server_time),
        "FragmentLengthInMilliseconds": fragment.duration_ms(),
    })
}

pub(super) async fn media(reading: Reading, input: &Input) -> Answer {
    reading.target.check_quota(Flow::Read)?;
    let mut cursor = start(&reading, required("StartSelector", input.start_selector)?).await?;
    // A bad start is refused before the answer begins.
    let first = cursor.next(Duration::ZERO).await?;
    Ok(outflow::spawn(MATROSKA, reading.memory.clone(), |mut out| async move {
        let outcome = reading.guard(out.closed(), follow(&reading, cursor, first, &mut out)).await;
        end_matroska(outcome, &mut out).await
    }))
}

async fn start(Reading { reader, target, .. }: &Reading, selector: StartSelector) -> Result<Cursor, Exception> {
    let after = |member: &str, number: Option<SequenceNumber>| match required(member, number)? {
        number if number.shard() < target.stream.next_shard => Ok(Start::After(number)),
        _ => Err(Exception::invalid(format!("{member} does not belong to this stream."))),
    };
    let since = |source| {
        let time = required("StartTimestamp", selector.start_timestamp);
        time.map(|time| Selection { source, from: time.0, until: None, overlapping: true })
    };
    let start = match selector.start_selector_type {
        StartType::Earliest => Start::Oldest,
        StartType::Now => reader.newest_key_fragment().await?.map_or(Start::Oldest, |newest| Start::At(newest.number)),
        StartType::FragmentNumber => after("AfterFragmentNumber", selector.after_fragment_number)?,
        StartType::ContinuationToken => after("ContinuationToken", selector.continuation_token)?,
        StartType::ServerTimestamp => return Ok(reader.select_playable(since(TimeSource::Server)?).await?),
        StartType::ProducerTimestamp => return Ok(reader.select_playable(since(TimeSource::Producer)?).await?),
    };
    Ok(reader.cursor(start).await?)
}

async fn follow(
    reading: &Reading,
    mut cursor: Cursor,
    first: Option<Fragment>,
    out: &mut Outflow,
) -> Result<(), Exception> {
    let mut next = if first.is_some() { first } else { await_next(&mut cursor).await? };
    // A time only finds the first fragment. Later ones count also if their producer times fall.
    let mut cursor = cursor.within(TimeRange::default().selection());
    while let Some(fragment) = next {
        send_fragment(reading, &fragment, out).await?;
        next = await_next(&mut cursor).await?;
    }
    Ok(())
}

/// The last read does not wait, and so fails if the stream only seems quiet because its replica is out of date.
async fn await_next(cursor: &mut Cursor) -> Result<Option<Fragment>, VideoError> {
    let since = Instant::now();
    while since.elapsed() < FOLLOW_FOR {
        if let Some(fragment) = cursor.next(READ_WAIT).await? {
            return Ok(Some(fragment));
        }
    }
    cursor.next(Duration::ZERO).await
}

pub(super) fn listed_media(reading: Reading, input: &Input) -> Answer {
    reading.target.check_quota(Flow::Read)?;
    let numbers = required("Fragments", input.fragments.clone())?;
    within("The number of Fragments", numbers.len() as u32, 1..=FRAGMENTS_MAX)?;
    Ok(outflow::spawn(MATROSKA, reading.memory.clone(), |mut out| async move {
        let outcome = reading.guard(out.closed(), send_listed(&reading, numbers, &mut out)).await;
        end_matroska(outcome, &mut out).await
    }))
}

async fn send_listed(reading: &Reading, numbers: Vec<SequenceNumber>, out: &mut Outflow) -> Result<(), Exception> {
    for number in numbers {
        let sent = async { send_fragment(reading, &reading.reader.fragment(number).await?, out).await }.await;
        match sent {
            Err(error) if error.kind == ErrorKind::ResourceNotFound => {
                out.send(&[&error_tags(&error, Some(number))]).await?
            }
            other => other?,
        }
    }
    Ok(())
}

async fn send_fragment(reading: &Reading, fragment: &Fragment, out: &mut Outflow) -> Result<(), Exception> {
    reading.target.await_quota(Flow::Read).await;
    let content = reading.reader.content(fragment).await?;
    let (head, cluster) = content.split_at(cluster_offset(&content).map_err(|error| VideoError::Play(error.into()))?);
    let time = |time: UnixMillis| format!("{}.{:03}", time.secs(), time.0 % 1_000);
    let before = tags(&[
        ("FRAGMENT_NUMBER", fragment.number.to_string()),
        ("SERVER_TIMESTAMP", time(fragment.server_time)),
        ("PRODUCER_TIMESTAMP", time(fragment.producer_time)),
    ]);
    let behind_ms = reading.target.gateway.now().0.saturating_sub(fragment.server_time.0);
    let after =
        tags(&[("MILLIS_BEHIND_NOW", behind_ms.to_string()), ("CONTINUATION_TOKEN", fragment.number.to_string())]);
    reading.send(out, &[head, &before, cluster, &after]).await
}

fn tags(tags: &[(&str, String)]) -> Vec<u8> {
    let named: Vec<_> = tags.iter().map(|(name, text)| (format!("{AWS_TAG_PREFIX}{name}"), text)).collect();
    tags_element(named.iter().map(|(name, text)| (name.as_str(), text.as_str())))
}

fn error_tags(error: &Exception, number: Option<SequenceNumber>) -> Vec<u8> {
    let (code, id) = match error.kind {
        ErrorKind::ResourceNotFound => ("FRAGMENT_NOT_FOUND", 4000),
        _ => ("INTERNAL_ERROR", 5000),
    };
    let mut all = Vec::from_iter(number.map(|number| ("FRAGMENT_NUMBER", number.to_string())));
    all.extend([("ERROR_CODE", code.to_owned()), ("ERROR_ID", id.to_string())]);
    tags(&all)
}

async fn end_matroska(outcome: Result<(), Exception>, out: &mut Outflow) -> End {
    if let Err(error) = &outcome {
        // The cut tells a client that does not get the tags.
        let _ = out.send(&[&error_tags(error, None)]).await;
    }
    outcome.into()
}

async fn open_clip(reading: &Reading, selection: Selection) -> Result<Clip, Exception> {
    Clip::open(reading.reader.select_playable(selection).await?).await?.ok_or_else(Exception::nothing_to_play)
}

fn check_unchanged(clip: &Clip) -> Result<(), Exception> {
    let Some(changed) = clip.changed_at else { return Ok(()) };
    let text = format!(
        "The codec private data or the tracks are not consistent between all fragments. They change at fragment {} \
         (producer timestamp {}, server timestamp {}): request one clip before it, and one from it on.",
        changed.number,
        seconds(changed.producer_time),
        seconds(changed.server_time)
    );
    Err(Exception::invalid(text).named("InvalidCodecPrivateDataException"))
}

pub(super) async fn clip(reading: Reading, input: &Input) -> Answer {
    reading.target.check_quota(Flow::Read)?;
    let selection = input.range()?.closed()?.selection();
    let mut listed = open_clip(&reading, selection).await?;
    while listed.next_placed().await?.is_some_and(|placed| placed.sequence < CHECKED_FRAGMENTS_MAX) {}
    check_unchanged(&listed)?;
    let mut clip = open_clip(&reading, selection).await?;
    // Frames that cannot be played are refused before the answer begins.
    let mut next = clip.next_segment().await?;
    Ok(outflow::spawn(MP4, reading.memory.clone(), |mut out| async move {
        let gone = out.closed();
        let work = async {
            reading.send(&mut out, &[&clip.init.bytes]).await?;
            while let Some((_, segment)) = next.take() {
                reading.send(&mut out, &[&segment]).await?;
                drop(segment);
                reading.target.await_quota(Flow::Read).await;
                next = clip.next_segment().await?;
            }
            check_unchanged(&clip)
        };
        reading.guard(gone, work).await.into()
    }))
}
