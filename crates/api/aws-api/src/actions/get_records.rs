//! GetRecords: returns one page from the position of an iterator, and the iterator for the next page.
//!
//! Holds: the last page of a closed shard has the children and no iterator; every other page has an
//! iterator and no children. A page may end anywhere in a batch.

use std::sync::Arc;

use thalweg_access::{Flow, Throttle};
use thalweg_aws_protocol::token::{ShardIteratorToken, TokenPosition};
use thalweg_aws_protocol::{ApiError, ErrorKind, Struct, texts};
use thalweg_catalog::{Catalog, Shard, Stream};
use thalweg_client::internal::PageAtRest;
use thalweg_client::{ConsumedRecord, ReadOptions, ReadPage};
use thalweg_types::UnixMillis;

use crate::call::Call;
use crate::conversions::{present, read};
use crate::http::PageSize;
use crate::output::HandlerOutput;
use crate::resources::target;
use crate::{Gateway, failure, limits};

/// Maximum number of records on a page, unless the request asks for fewer.
const RECORDS_MAX: usize = 10_000;
/// Maximum size of a page's data.
const PAGE_BYTES_MAX: u32 = 10 * 1024 * 1024;
/// The page for a request with a small limit, whose records may be large but probably are not. While
/// many answers are in memory, all requests get this size.
const SMALL_PAGE: PageSize = PageSize { bytes: 1024 * 1024, records: 500 };

pub(crate) async fn handle(gateway: &Gateway, call: &Call, input: Struct) -> Result<HandlerOutput, ApiError> {
    let key = gateway.token_key()?;
    let token = ShardIteratorToken::open(&key, input.text("ShardIterator").unwrap_or(""));
    let token = token.map_err(|bad| bad.as_iterator())?;
    token.check_age(call.now)?;
    let catalog = gateway.catalog();
    let (stream, shard) = shard_of(&catalog, call, &token)?;
    check_arn(call, stream, &input)?;
    let meter = limits::meter(gateway, call).for_reader(shard.id);
    meter.check(Flow::Read, &stream.name).map_err(over_quota)?;
    limits::admit_read(gateway, call, stream, shard.id).await.inspect_err(|_| {
        gateway.counts().count(&stream.name, shard.id, |counts| counts.read_throttled += 1);
    })?;
    call.end_dry_run(input.flag("DryRun"))?;
    let records = input.int("Limit").map_or(RECORDS_MAX, |limit| limit as usize);
    let wanted = if records <= SMALL_PAGE.records { SMALL_PAGE.bytes } else { PAGE_BYTES_MAX };
    let wanted = PageSize { bytes: meter.page_bytes(&stream.name, wanted as usize) as u32, records };
    let position = read::position(shard, token.position);
    let read = |size: PageSize| async move {
        let options = ReadOptions { incarnation: Some(stream.id), max_bytes: size.bytes, ..ReadOptions::default() };
        // Read one more record, which shows where the next page begins.
        let records_max = size.records + 1;
        let page =
            PageAtRest::read_within(gateway.client(), &stream.name, shard.id, position, options, records_max).await;
        page.map_err(|error| failure::of_read(&error))
    };
    let page = gateway.answers(call).page(wanted, SMALL_PAGE, read).await;
    let (mut room, PageSize { records: limit, .. }, PageAtRest { mut page, encrypted }) =
        page.map_err(|error| refused(&gateway.catalog(), call, &token, error))?;

    // A page contains whole batches, and other requests may have used the quota meanwhile.
    let sizes = page.records.iter().take(limit).map(|record| record.data.len() + record.partition_key.len());
    let limit = match meter.admit_first(Flow::Read, &stream.name, sizes) {
        Ok(()) => limit,
        Err((0, throttle)) => return Err(over_quota(throttle)),
        Err((admitted, _)) => admitted,
    };
    let unread = page.records.get(limit).cloned();
    page.records.truncate(limit);
    limits::note_read(gateway, stream, shard.id, read::bytes(&page.records)).await;
    let behind = behind(call, &page, unread.as_ref());
    count(gateway, stream, &page, behind);
    room.shrink_to(PageSize { bytes: read::bytes(&page.records) as u32, records: page.records.len() });
    let output = Struct::new()
        .with("Records", present::records(gateway, stream, &page.records, &encrypted))
        .with("MillisBehindLatest", behind as i64);
    let children = match page.end {
        Some(_) if unread.is_none() => present::children(stream, shard.id),
        _ => Vec::new(),
    };
    if !children.is_empty() {
        return Ok(HandlerOutput::Page(output.with("ChildShards", children), room));
    }
    let position = match &unread {
        Some(next) => after(next),
        None => TokenPosition::AtCounter { index: page.next_index, record: 0 },
    };
    // The new iterator must differ from the old one, even if the position and the time are the same.
    let issued = call.now.max(UnixMillis(token.issued.0 + 1));
    let next = ShardIteratorToken { position, issued, ..token };
    Ok(HandlerOutput::Page(output.with("NextShardIterator", next.seal(&key)), room))
}

fn over_quota(throttle: Throttle) -> ApiError {
    limits::over_quota(ErrorKind::ProvisionedThroughputExceeded, &throttle)
}

/// How far the end of a page is behind the newest record, in milliseconds. Zero means that all records have been
/// read. So it is at least 1 while a record is unread, even if this node's clock is behind that of the leader.
fn behind(call: &Call, page: &ReadPage, unread: Option<&ConsumedRecord>) -> u64 {
    match unread {
        Some(next) => call.now.0.saturating_sub(next.arrived.0).max(1),
        None => page.millis_behind_latest,
    }
}

fn count(gateway: &Gateway, stream: &Stream, page: &ReadPage, behind: u64) {
    gateway.counts().count(&stream.name, page.shard, |counts| {
        counts.outgoing_bytes += read::bytes(&page.records) as u64;
        counts.outgoing_records += page.records.len() as u64;
        counts.iterator_age_ms = behind;
    });
}

/// The position of a record that was read but not returned.
fn after(record: &ConsumedRecord) -> TokenPosition {
    let number = record.sequence_number;
    TokenPosition::AtCounter { index: number.raft_index(), record: number.record() }
}

fn shard_of<'c>(
    catalog: &'c Catalog,
    call: &Call,
    token: &ShardIteratorToken,
) -> Result<(&'c Arc<Stream>, &'c Shard), ApiError> {
    let stream = catalog.stream_by_id(token.stream).filter(|stream| stream.serves());
    let stream = stream.ok_or_else(|| gone(&call.account))?;
    let shard = stream.visible_shard(token.shard);
    let shard = shard.ok_or_else(|| texts::shard_not_found(token.shard, &stream.name, &call.account))?;
    Ok((stream, shard))
}

/// The error for a failed read. If the stream was deleted meanwhile, it is the one that the next call would get.
fn refused(catalog: &Catalog, call: &Call, token: &ShardIteratorToken, error: ApiError) -> ApiError {
    shard_of(catalog, call, token).err().unwrap_or(error)
}

/// The iterator determines the stream; an ARN next to it must name the same one.
fn check_arn(call: &Call, stream: &Stream, input: &Struct) -> Result<(), ApiError> {
    match input.text("StreamARN").map(|arn| target::name_in(call, arn)).transpose()? {
        Some(named) if named != stream.name => {
            let text = format!(
                "StreamARN refers to {}, but the ShardIterator belongs to {}; both must refer to the same stream",
                named.local(),
                stream.name.local()
            );
            Err(ApiError::new(ErrorKind::InvalidArgument, text))
        }
        _ => Ok(()),
    }
}

fn gone(account: &str) -> ApiError {
    let text = format!("The stream of this ShardIterator under account {account} does not exist");
    ApiError::new(ErrorKind::ResourceNotFound, text)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use serde_json::json;
    use thalweg_aws_protocol::Operation;
    use thalweg_client::{ReadError, RoutingError};
    use thalweg_types::{SequenceNumber, ShardId, StreamId};

    use super::*;
    use crate::testing;

    #[test]
    fn a_page_is_not_the_latest_while_a_record_is_unread_whatever_the_clocks_say() {
        let call = testing::call(Operation::GetRecords, "us-east-1");
        let (shard, shard_created) = (ShardId(0), UnixMillis(5_000));
        let arrived = |arrived| ConsumedRecord {
            shard,
            sequence_number: SequenceNumber::new(shard_created, shard, 2, 0, arrived),
            arrived,
            partition_key: "k".to_owned(),
            explicit_hash_key: None,
            data: Bytes::new(),
        };
        let (records, end) = (Vec::new(), None);
        let page = ReadPage { shard, records, next_index: 2, millis_behind_latest: 0, end, shard_created };
        let behind_at = |ms| behind(&call, &page, Some(&arrived(UnixMillis(ms))));
        assert_eq!(behind_at(call.now.0 - 700), 700);
        assert_eq!((behind_at(call.now.0), behind_at(call.now.0 + 700)), (1, 1));
        assert_eq!(behind(&call, &page, None), 0);
    }

    #[test]
    fn a_stream_that_is_made_again_during_a_read_is_not_the_one_of_the_iterator() {
        let mut catalog = serde_json::to_value(testing::catalog(None, None, json!("unlimited"))).unwrap();
        catalog["streams"]["orders"]["id"] = json!(8);
        let catalog: Catalog = serde_json::from_value(catalog).unwrap();
        let call = testing::call(Operation::GetRecords, "us-east-1");
        let (stream, shard, position) = (StreamId(7), ShardId(0), TokenPosition::TrimHorizon);
        let token = ShardIteratorToken { stream, shard, position, issued: call.now };
        let unrouted = RoutingError::StreamNotFound { stream: "orders".parse().unwrap() };
        let error = failure::of_read(&ReadError::Routing(unrouted));
        assert_eq!(refused(&catalog, &call, &token, error), gone(&call.account));
    }

    #[test]
    fn an_iterator_of_a_stream_that_is_being_deleted_is_told_that_it_is_gone() {
        let mut catalog = serde_json::to_value(testing::catalog(None, None, json!("unlimited"))).unwrap();
        catalog["streams"]["orders"]["status"] = json!("Deleting");
        let catalog: Catalog = serde_json::from_value(catalog).unwrap();
        let call = testing::call(Operation::GetRecords, "us-east-1");
        let (stream, shard, position) = (StreamId(7), ShardId(0), TokenPosition::TrimHorizon);
        let token = ShardIteratorToken { stream, shard, position, issued: call.now };
        assert_eq!(shard_of(&catalog, &call, &token).unwrap_err(), gone(&call.account));
    }
}
