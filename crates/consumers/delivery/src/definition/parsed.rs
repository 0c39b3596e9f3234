//! A definition with all its texts parsed. The code that delivers takes this, and parses nothing.

use std::sync::Arc;

use jiff::tz::TimeZone;
use thalweg_catalog::{FeatureLevel, Job};
use thalweg_formats::{Column, FolderRules, ParquetWriter, Prefix, PrefixKind, Selector, TimeUnit};

use super::{Definition, DefinitionError, Destination, RequestOptions};
use crate::error::TargetError;
use crate::layout::Layout;

/// What a delivery does, in types that cannot be malformed.
pub(crate) struct Parsed {
    /// Its source, for the note of a plan and for the settings that are no texts.
    pub(crate) definition: Arc<Definition>,
    pub(crate) destination: Destination,
    /// The storage for records that cannot be delivered; `None` if a service has none.
    pub(crate) errors: Option<Destination>,
    pub(crate) names: Arc<Names>,
    /// Finds the values by which records are divided; `None` if they are not.
    pub(crate) selector: Option<Selector>,
    /// The columns of tables; none if the records tell them.
    pub(crate) columns: Vec<Column>,
    pub(crate) time_unit: Option<TimeUnit>,
}

/// How the objects of a delivery are called, and how its requests name their source.
pub(crate) struct Names {
    pub(crate) records: Prefix,
    /// The template for records as it was written.
    pub(crate) plain: String,
    pub(crate) errors: Prefix,
    pub(crate) zone: TimeZone,
    pub(crate) extension: String,
    /// Whether names lack the delivery and the time.
    pub(crate) is_short: bool,
    pub(crate) request: RequestOptions,
}

impl Parsed {
    /// The settings with which the delivery `name` begins a plan at this feature level.
    pub(crate) fn of_job(job: &Job, name: &str, level: FeatureLevel) -> Result<Parsed, TargetError> {
        let stored: Definition =
            serde_json::from_str(&job.definition).map_err(|error| TargetError::Unreadable(error.to_string()))?;
        Ok(stored.for_plan(level).parse(name)?)
    }
}

impl Definition {
    /// Parses the settings of the delivery with this name. Bounds are not checked, so that stored settings stay usable.
    pub(crate) fn parse(&self, delivery: &str) -> Result<Parsed, DefinitionError> {
        let destination = Destination::parse(&self.to)?;
        let errors = self.error_output(&destination, delivery)?;
        Ok(Parsed {
            columns: thalweg_formats::parse_columns(&self.columns)?,
            time_unit: self.time_unit()?,
            selector: self.selector()?,
            names: Arc::new(self.names(destination.template(), errors.as_ref().map_or("", Destination::template))?),
            definition: Arc::new(self.clone()),
            destination,
            errors,
        })
    }

    /// For checks, which use no names of objects.
    pub(crate) fn parse_unnamed(&self) -> Result<Parsed, DefinitionError> {
        self.parse("unnamed")
    }

    fn error_output(&self, records: &Destination, delivery: &str) -> Result<Option<Destination>, DefinitionError> {
        let no_storage = || DefinitionError::Errors(self.errors.clone());
        if self.errors.contains("://") {
            let errors = Destination::parse(&self.errors)?;
            return if errors.is_service() { Err(no_storage()) } else { Ok(Some(errors)) };
        }
        let prefix = if self.errors.is_empty() { format!("errors/{delivery}/") } else { self.errors.clone() };
        match records {
            Destination::Bucket { bucket, .. } => Ok(Some(Destination::Bucket { bucket: bucket.clone(), prefix })),
            Destination::Folder { .. } => Ok(Some(Destination::Folder { prefix })),
            _ if self.errors.is_empty() => Ok(None),
            _ => Err(no_storage()),
        }
    }

    fn selector(&self) -> Result<Option<Selector>, DefinitionError> {
        if self.partition_by.is_empty() {
            return Ok(None);
        }
        let queries: Vec<(&str, &str)> =
            self.partition_by.iter().map(|(name, path)| (name.as_str(), path.as_str())).collect();
        // Firehose states the unit of columns, not that of jq's `strftime`. In a plan, only `folders` identifies Firehose.
        let is_firehose = self.aws.is_some() || self.folders == FolderRules::Plain;
        Ok(Some(Selector::from_queries(&queries)?.with_time_unit(self.time_unit()?.filter(|_| !is_firehose))))
    }

    /// The templates for names, and their time zone.
    fn names(&self, prefix: &str, errors: &str) -> Result<Names, DefinitionError> {
        let records = match self.short_names {
            true => Prefix::parse_whole(prefix)?,
            false => Prefix::parse(prefix, PrefixKind::Records)?,
        };
        let errors = Prefix::parse(errors, PrefixKind::Errors)?;
        for key in records.partition_keys().filter(|key| !self.partition_by.contains_key(*key)) {
            if prefix.contains(&format!("!{{partitionKeyFromQuery:{key}}}")) {
                return Err(DefinitionError::PartitionKey(key.to_owned()));
            }
            if self.function.is_empty() {
                return Err(DefinitionError::FunctionKey(key.to_owned()));
            }
        }
        let zone = match self.time_zone.as_str() {
            "" => TimeZone::UTC,
            name => thalweg_formats::time_zone(name).map_err(|error| DefinitionError::TimeZone(error.to_string()))?,
        };
        let extension = match self.extension.as_str() {
            "" if self.format == Layout::Parquet => ParquetWriter::EXTENSION.to_owned(),
            "" => self.compression.extension().to_owned(),
            given => given.to_owned(),
        };
        Ok(Names {
            records,
            plain: prefix.to_owned(),
            errors,
            zone,
            extension,
            is_short: self.short_names,
            request: self.request.clone(),
        })
    }
}
