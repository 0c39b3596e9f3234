//! IncreaseStreamRetentionPeriod and DecreaseStreamRetentionPeriod.
//!
//! A topic may keep its records for longer than Kinesis allows. This API then shows the maximum of Kinesis.

use thalweg_aws_protocol::{ApiError, Struct, texts};
use thalweg_client::RetentionChange;
use thalweg_types::limits::RETENTION_HOURS_MAX;

use crate::call::Call;
use crate::output::HandlerOutput;
use crate::resources::target;
use crate::{Gateway, failure};

pub(crate) async fn handle(
    gateway: &Gateway,
    call: &Call,
    input: &Struct,
    change: RetentionChange,
) -> Result<HandlerOutput, ApiError> {
    let stream = target::stream(gateway, call, input)?;
    let given = input.int("RetentionPeriodHours").unwrap_or(0);
    let hours = u32::try_from(given).map_err(|_| texts::retention_too_short(given))?;
    if hours > RETENTION_HOURS_MAX {
        return Err(texts::retention_too_long(given));
    }
    // A request for the retention that the caller sees must not delete records.
    if hours == RETENTION_HOURS_MAX && stream.retention_hours > hours {
        return Ok(HandlerOutput::Empty);
    }
    let streams = gateway.client().streams().incarnation(stream.id);
    let changed = streams.change_retention(&stream.name, hours, change).await;
    changed.map(|_| HandlerOutput::Empty).map_err(|error| failure::of_retention(call, &stream, &error))
}
