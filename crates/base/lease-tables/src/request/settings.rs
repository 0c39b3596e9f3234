//! Reads the recorded settings of a table from requests, and from the description in a saved table.

use std::ops::RangeInclusive;

use super::tables::name;
use super::{Command, resource_name, table_name};
use crate::Refusal;
use crate::limits::TAGS_MAX;
use crate::members::{Members, violation};
use crate::recorded::{Capacity, ON_DEMAND, PROVISIONED, Setting, UnitNames, Units, WARM};

const TAG_KEY_CHARS: RangeInclusive<usize> = 1..=128;
const TAG_VALUE_CHARS: RangeInclusive<usize> = 0..=256;
const ENCRYPTION_KEY_CHARS: RangeInclusive<usize> = 0..=2_048;
/// Also the default.
const RECOVERY_DAYS_MAX: u32 = 35;

/// The settings in `CreateTable` and `UpdateTable`, without tags.
pub(super) fn requested(from: &mut Members) -> Result<Vec<Setting>, Refusal> {
    if let Some(mut stream) = from.optional::<Members>("StreamSpecification")?
        && stream.optional("StreamEnabled")? != Some(false)
    {
        return Err(Refusal::unsupported("The parameter StreamSpecification"));
    }
    let mut settings = billing(mode(from)?, capacity(from)?);
    settings.extend(class(from)?);
    if let Some(mut encryption) = from.optional::<Members>("SSESpecification")? {
        let key = text(&mut encryption, "KMSMasterKeyId", ENCRYPTION_KEY_CHARS)?;
        settings.push(Setting::EncryptionKey(encryption.or_default::<bool>("Enabled")?.then_some(key)));
    }
    Ok(settings)
}

/// The settings in the description of a saved table.
pub(super) fn described(from: &mut Members) -> Result<Vec<Setting>, Refusal> {
    let mut settings = billing(inside(from, "BillingModeSummary", mode)?.flatten(), capacity(from)?);
    settings.extend(inside(from, "TableClassSummary", class)?.flatten());
    let key = inside(from, "SSEDescription", |from| text(from, "KMSMasterKeyArn", ENCRYPTION_KEY_CHARS))?;
    settings.push(Setting::EncryptionKey(key));
    settings.extend(inside(from, "TimeToLiveSpecification", time_to_live)?);
    settings.extend(inside(from, "PointInTimeRecoverySpecification", recovery)?);
    settings.extend(tags(from.or_default("Tags")?)?);
    Ok(settings)
}

pub(super) fn update_recovery(from: &mut Members) -> Result<Command, Refusal> {
    let setting = recovery(&mut from.required("PointInTimeRecoverySpecification")?)?;
    Ok(Command::Record { table: table_name(from)?, settings: vec![setting] })
}

pub(super) fn update_time_to_live(from: &mut Members) -> Result<Command, Refusal> {
    let setting = time_to_live(&mut from.required("TimeToLiveSpecification")?)?;
    Ok(Command::Record { table: table_name(from)?, settings: vec![setting] })
}

pub(super) fn tag(from: &mut Members) -> Result<Command, Refusal> {
    Ok(Command::Record { table: resource_name(from)?, settings: tags(from.required("Tags")?)? })
}

pub(super) fn untag(from: &mut Members) -> Result<Command, Refusal> {
    let keys = few("TagKeys", from.required::<Vec<String>>("TagKeys")?)?;
    Ok(Command::Record { table: resource_name(from)?, settings: keys.map(|key| Setting::Tag(key, None)).collect() })
}

pub(super) fn tags(given: Vec<Members>) -> Result<Vec<Setting>, Refusal> {
    let tag = |mut from: Members| {
        let key = text(&mut from, "Key", TAG_KEY_CHARS)?;
        Ok(Setting::Tag(key, Some(text(&mut from, "Value", TAG_VALUE_CHARS)?)))
    };
    few("Tags", given)?.map(tag).collect()
}

fn few<T>(member: &str, tags: Vec<T>) -> Result<std::vec::IntoIter<T>, Refusal> {
    match tags.len() <= TAGS_MAX {
        true => Ok(tags.into_iter()),
        false => Err(violation(member, &format!("Member must have at most {TAGS_MAX} elements"))),
    }
}

/// The capacities of a table or of an index.
pub(super) fn capacity(from: &mut Members) -> Result<Capacity, Refusal> {
    // -1 lifts a maximum.
    Ok(Capacity {
        provisioned: units(from, &PROVISIONED, 0)?,
        on_demand: units(from, &ON_DEMAND, -1)?,
        warm: units(from, &WARM, 0)?,
    })
}

fn units(from: &mut Members, names: &UnitNames, least: i64) -> Result<Units, Refusal> {
    let Some(mut from) = from.optional::<Members>(names.member)? else { return Ok(Units::default()) };
    let mut number = |member| match from.or_default::<i64>(member)? {
        given if given < least => Err(violation(member, &format!("Member must have a value of at least {least}"))),
        given => Ok(given),
    };
    Ok(Units { read: number(names.read)?, write: number(names.write)? })
}

/// Provisioned capacity without a billing mode selects that mode.
fn billing(is_provisioned: Option<bool>, capacity: Capacity) -> Vec<Setting> {
    let mode = is_provisioned.or(capacity.provisioned.is_given().then_some(true));
    mode.map(Setting::Provisioned).into_iter().chain([Setting::Capacity(capacity)]).collect()
}

fn mode(from: &mut Members) -> Result<Option<bool>, Refusal> {
    from.word("BillingMode", &[("PROVISIONED", true), ("PAY_PER_REQUEST", false)])
}

fn class(from: &mut Members) -> Result<Option<Setting>, Refusal> {
    let classes = ["STANDARD", "STANDARD_INFREQUENT_ACCESS"].map(|class| (class, class));
    Ok(from.word("TableClass", &classes)?.map(|class| Setting::Class(class.to_owned())))
}

fn time_to_live(from: &mut Members) -> Result<Setting, Refusal> {
    let is_enabled: bool = from.required("Enabled")?;
    Ok(Setting::TimeToLive(is_enabled.then(|| name(from, "AttributeName")).transpose()?))
}

fn recovery(from: &mut Members) -> Result<Setting, Refusal> {
    let is_enabled: bool = from.or_default("PointInTimeRecoveryEnabled")?;
    let days = is_enabled.then(|| from.within("RecoveryPeriodInDays", 1, RECOVERY_DAYS_MAX)).transpose()?;
    Ok(Setting::RecoveryDays(days.map(|days| days.unwrap_or(RECOVERY_DAYS_MAX))))
}

/// Reads a member that is an object, if it is there.
fn inside<T>(
    from: &mut Members,
    member: &str,
    read: impl FnOnce(&mut Members) -> Result<T, Refusal>,
) -> Result<Option<T>, Refusal> {
    from.optional::<Members>(member)?.as_mut().map(read).transpose()
}

fn text(from: &mut Members, member: &str, chars: RangeInclusive<usize>) -> Result<String, Refusal> {
    let text: String = from.or_default(member)?;
    if chars.contains(&text.chars().count()) && !text.contains(char::is_control) {
        return Ok(text);
    }
    Err(violation(member, &format!("Member must have {} to {} printable characters", chars.start(), chars.end())))
}
