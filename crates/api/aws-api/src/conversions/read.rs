//! Converts positions in tokens to positions of the client library.

use thalweg_aws_protocol::token::TokenPosition;
use thalweg_catalog::Shard;
use thalweg_client::Position;
use thalweg_types::SequenceNumber;

/// The position of a token in a shard.
pub(crate) fn position(shard: &Shard, position: TokenPosition) -> Position {
    match position {
        TokenPosition::TrimHorizon => Position::TrimHorizon,
        TokenPosition::AtTime(time) => Position::AtTime(time),
        TokenPosition::AtCounter { index, record: 0 } => Position::Index(index),
        TokenPosition::AtCounter { index, record } => {
            let created = shard.created_at;
            Position::At(SequenceNumber::new(created, shard.id, index, record, created))
        }
    }
}
